"""A loop that extends a List, Map or String does not copy it in each iteration."""

import sys

import pytest

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, SomaError, StandaloneEngine, ops

ITERATIONS = 200
LOOPS = {
    "push": ("list()", "acc = push(acc, i)"),
    "piped push": ("[n]", "acc = acc |> push(piece)"),
    "push to a mapped List": ("range(0, 1) |> map(x => x + n)", "acc = push(acc, i)"),
    "with": ("map()", "acc = with(acc, to_string(i), i)"),
    "with on a Map of parameters": ("map(piece, n)", "acc = with(acc, to_string(i), i)"),
    "a literal suffix": ('""', 'acc = acc + "x"'),
    "a parameter as suffix": ('""', "acc = acc + piece"),
    "a parameter as start": ("piece", 'acc += "{i}"'),
}


def app_of(start, step, piece_type="String"):
    text = f"""cell A {{
        on run(n: Int, piece: {piece_type}) {{
            let acc = {start}
            for i in range(0, n) {{ {step} }}
            acc
        }}
    }}"""
    generated = generate(load_text(text).program, Manifest(), runtime="somart")
    return App(load_in_memory(generated), StandaloneEngine())


def copied_items(app):
    """Run the loop, and return how many items or characters of `acc` were copied."""
    copied, previous = 0, None

    def trace(frame, event, arg):
        nonlocal copied, previous
        if event == "call" and frame.f_code is ops.add.__code__:
            left = frame.f_locals[frame.f_code.co_varnames[0]]
            copied += len(left) if isinstance(left, str) else 0
        if frame.f_code is not type(app.A).run.__code__:
            return None
        # Python extends a string in place, but not while it is traced.
        current = frame.f_locals.get("acc")
        if isinstance(current, list | dict) and current is not previous:
            copied += len(current)
            previous = current
        return trace

    outer = sys.gettrace()
    sys.settrace(trace)
    try:
        assert len(app.A.run(ITERATIONS, "p")) >= ITERATIONS
    finally:
        sys.settrace(outer)
    return copied


@pytest.mark.parametrize("name", LOOPS)
def test_accumulation_is_linear(name):
    with app_of(*LOOPS[name]) as app:
        assert copied_items(app) <= ITERATIONS


def test_an_aliased_list_is_copied():
    with app_of("list()", "let before = acc  acc = push(acc, len(before))") as app:
        assert copied_items(app) > ITERATIONS**2 / 4


def test_values_of_other_types_keep_their_meaning():
    with app_of("piece", "acc += piece", "Any") as app:
        assert app.A.run(2, 5) == 15
    with (
        app_of('""', "acc = acc + piece", "Any") as app,
        pytest.raises(SomaError, match="cannot add String and Int"),
    ):
        app.A.run(1, 5)
    with app_of("map(piece, n)", 'acc = with(acc, "k", i)', "Any") as app:
        assert app.A.run(2, "p") == {"p": 2, "k": 1}
    with (
        app_of("map(piece, x => x)", 'acc = with(acc, "k", i)', "Any") as app,
        pytest.raises(SomaError, match="with expects"),
    ):
        app.A.run(1, [1])
