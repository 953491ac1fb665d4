"""How `run` parses command-line arguments and chooses a handler."""

import math
from collections.abc import Callable

import pytest

from somart import Cell, ProgramSpec, Value, handler
from somart.core.executor.command_line_arguments import EntryCall, choose_entry, parse_argument


@pytest.mark.parametrize(
    ("word", "value"),
    [
        ("5", 5),
        ("+5", 5),
        ("-5", -5),
        ("007", 7),
        ("0000000000000000000000007", 7),
        ("9223372036854775807", 9223372036854775807),
        ("9223372036854775808", 9223372036854775808.0),
        ("12345678901234567890", 12345678901234567890.0),
        ("2.5", 2.5),
        ("1e3", 1000.0),
        (".5", 0.5),
        ("5.", 5.0),
        ("inf", math.inf),
        ("-Infinity", -math.inf),
        ("true", True),
        ("false", False),
        ("True", "True"),
        ("1_000", "1_000"),
        (" 5", " 5"),
        ("0x1", "0x1"),
        ("٣", "٣"),
        ("", ""),
        ("e3", "e3"),
        ("9" * 5000, math.inf),
    ],
)
def test_command_line_arguments_are_parsed_as_values(word: str, value: object) -> None:
    got = parse_argument(word)
    assert got == value
    assert type(got) is type(value)


def test_nan_is_a_float() -> None:
    assert math.isnan(parse_argument("nan"))


def cell_with(name: str, kind: str = "cell", **handlers: int) -> type[Cell]:
    """A cell whose handlers take so many parameters."""

    def method(name: str, count: int) -> Callable[..., Value]:
        @handler(name, *(f"p{index}" for index in range(count)))
        def body(self: Cell, *args: Value) -> Value:
            return name

        return body

    parts = {handler_name: method(handler_name, n) for handler_name, n in handlers.items()}
    return type(name, (Cell,), {"soma_name": name, "soma_kind": kind, **parts})


A = cell_with("A", first=2, other=1, none=0)
R = cell_with("R", helper=1, run=0, two=2)
Q = cell_with("Q", request=3, one=1)
T = cell_with("T", kind="type", run=0)


@pytest.mark.parametrize(
    ("cells", "args", "signal", "entry"),
    [
        ([A, Q, R], [], None, EntryCall("R", "run", ())),
        ([A, Q], [], None, EntryCall("Q", "request", ())),
        ([A], [], None, EntryCall("A", "none", ())),
        ([T, A], [], None, EntryCall("A", "none", ())),
        ([A, R], ["helper", 1], None, EntryCall("R", "helper", (1,))),
        ([A, R], ["other"], None, EntryCall("A", "other", ())),
        ([A, R], ["x"], None, EntryCall("R", "helper", ("x",))),
        ([A, R], [1], None, EntryCall("R", "helper", (1,))),
        ([A, R], [1, "x"], None, EntryCall("R", "two", (1, "x"))),
        ([A, R], [1, 2, 3], None, EntryCall("R", "run", (1, 2, 3))),
        ([A], [1, 2, 3], None, EntryCall("A", "none", (1, 2, 3))),
        ([A, R], [1], "zap", EntryCall("R", "zap", (1,))),
        ([A, R], ["first", 1], "first", EntryCall("A", "first", ("first", 1))),
        ([T], [], None, None),
    ],
)
def test_run_selects_the_entry_handler(
    cells: list[type[Cell]], args: list[object], signal: str | None, entry: EntryCall | None
) -> None:
    assert choose_entry(ProgramSpec("p", tuple(cells)), args, signal) == entry
