"""Cells and their sections, with golden files for all productions."""

from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.frontend import nodes as n
from tests.compiler.frontend.ast_dump import dump
from tests.compiler.frontend.frontend_snippets import errors_of, module_of, parse_text, section_of
from tests.support.module_printer import print_module

CORPUS = Path(__file__).parent / "corpus"
INT = n.TypeRef("Int")


def test_every_production_matches_its_snapshot() -> None:
    module = module_of((CORPUS / "everything.cell").read_text(encoding="utf-8"))
    shown = dump(module).replace("app.cell", "everything.cell")
    assert shown + "\n" == (CORPUS / "everything.dump").read_text(encoding="utf-8")
    assert print_module(module) == (CORPUS / "everything.printed").read_text(encoding="utf-8")


def test_transition_chain_is_split_and_its_block_attaches_to_the_first() -> None:
    machine = section_of("state m { a -> b { guard { x } } -> c -> d }")
    assert isinstance(machine, n.Machine)
    assert (machine.initial, machine.explicit_initial) == ("a", False)
    assert machine.transitions == (
        n.Transition("a", "b", n.Name("x")),
        n.Transition("b", "c"),
        n.Transition("c", "d"),
    )
    assert errors_of("cell A { state m { a -> b -> c { guard { x } } } }")


STATES = st.sampled_from(["a", "b2", "C", "_d", "cell", "initial", "guard", "state"])
BLANKS = st.sampled_from(["", " ", "\n", " // -> { \n", "/* -> */"])


@pytest.mark.slow
@given(
    st.lists(
        st.tuples(st.one_of(STATES, st.just("*")), st.lists(STATES, min_size=1, max_size=3)),
        max_size=8,
    ),
    st.data(),
)
@settings(max_examples=60, deadline=None)
def test_consecutive_transitions_are_parsed_separately(
    lines: list[tuple[str, list[str]]], data: st.DataObject
) -> None:
    """Runs of `a -> b` have their own rule; chains, blocks and comments may interrupt them."""
    lines = [("start", ["a"]), *lines]
    text, wanted = "", []
    for source, (first, *others) in lines:
        block = data.draw(st.sampled_from(["", " { guard { x } }"]))
        arrow = f"{data.draw(BLANKS)}->{data.draw(BLANKS)}"
        text += f"{source}{arrow}{first}{block}" + "".join(f" -> {name}" for name in others) + "\n"
        wanted.append((source, first, block != ""))
        wanted += [(a, b, False) for a, b in pairwise([first, *others])]
    machine = section_of(f"state m {{ {text} }}")
    assert isinstance(machine, n.Machine)
    found = machine.transitions
    assert [(t.source, t.target, t.guard is not None) for t in found] == wanted
    for arrow_node in found:
        written = arrow_node.span.source.text[arrow_node.span.start : arrow_node.span.end]
        ends = (arrow_node.source, arrow_node.target if arrow_node.guard is None else "}")
        assert (written.startswith(ends[0]), written.endswith(ends[1])) == (True, True)


@pytest.mark.parametrize(
    ("text", "message", "place"),
    [
        ("a -> b b => c", "expected '->', found '=>'", "=>"),
        ("a -> b b -> if", "expected name, found 'if'", "if"),
        ("a -> b b c -> d", "expected '->', found 'c'", "c ->"),
        ("a -> b -> -> c", "expected name, found '->'", "-> c"),
        ("a -> b { c }", "expected 'guard', 'effect', or '}', found 'c'", "c }"),
        ("a -> b *= c", "expected name, found '*='", "*="),
    ],
)
def test_error_after_transitions_has_the_right_location(
    text: str, message: str, place: str
) -> None:
    program = f"cell A {{ state m {{ {text} }} }}"
    found, *_ = parse_text(program).diagnostics
    assert found.message == message
    assert found.span is not None
    assert found.span.start == program.rindex(place)


def test_the_anonymous_machine_is_reported_after_its_cell() -> None:
    machine = section_of("state { queued -> confirmed }", "Orders")
    assert isinstance(machine, n.Machine)
    assert machine.name == "Orders"


@pytest.mark.parametrize("body", ["", "* -> a", "* -> a b -> c"])
def test_a_machine_needs_an_initial_state(body: str) -> None:
    assert errors_of(f"cell A {{ state m {{ {body} }} }}") == [
        "expected an 'initial:' declaration or a non-wildcard first transition"
    ]


def test_memory_blocks_hold_slots_and_invariants() -> None:
    assert section_of(
        "memory { a: Map<Int> [ttl(1h) b(lru, 2.5)] invariant: Int invariant a }"
    ) == (
        n.Memory(
            (
                n.Slot(
                    "a",
                    n.TypeRef("Map", (INT,)),
                    (
                        n.Property("ttl", (n.Duration(3_600_000, "1h"),)),
                        n.Property("b", (n.Str("lru", ("lru",)), n.Float(2.5))),
                    ),
                ),
                n.Slot("invariant", INT),
            ),
            (n.Name("a"),),
        )
    )


def test_scale_accepts_commas_and_unquoted_sizes() -> None:
    assert section_of('scale { replicas: 3, shard: t memory: 8Gi disk: "1Ti", cpu: 2 }') == n.Scale(
        (
            n.ScaleEntry("replicas", 3),
            n.ScaleEntry("shard", "t"),
            n.ScaleEntry("memory", "8Gi"),
            n.ScaleEntry("disk", "1Ti"),
            n.ScaleEntry("cpu", 2),
        )
    )


def test_timer_interval_defaults_to_seconds() -> None:
    assert section_of("every 30 { }") == n.Every(30_000, n.Block(()))


def test_an_after_timer_may_name_a_state() -> None:
    section = section_of("after 3d in unpaid { }")
    assert section == n.After(259_200_000, n.Block(()), "unpaid")
    assert "after 3d in unpaid {" in print_module(module_of("cell A { after 3d in unpaid { } }"))


@pytest.mark.parametrize(
    ("rhythm", "calendar"),
    [
        ('day at 02:00 in "Europe/Berlin"', n.Calendar(("02:00",), zone="Europe/Berlin")),
        ("day at 6:00, 18:30", n.Calendar(("6:00", "18:30"))),
        ("monday, friday at 08:00", n.Calendar(("08:00",), ("monday", "friday"))),
        ("month on 15 at 00:00", n.Calendar(("00:00",), day=15)),
        ("month on last at 23:59", n.Calendar(("23:59",), day=n.LAST_DAY)),
    ],
)
def test_an_every_timer_may_use_a_calendar_schedule(rhythm: str, calendar: n.Calendar) -> None:
    section = section_of(f"every {rhythm} {{ }}")
    assert section == n.Every(0, n.Block(()), calendar)
    printed = print_module(module_of(f"cell A {{ every {rhythm} {{ }} }}"))
    assert module_of(printed).cells[0].sections == (section,)
    assert section_of("after 500ms { }") == n.After(500, n.Block(()))


def test_handler_return_type() -> None:
    handler = section_of("on f(a: Int, state: x.y,) -> Map<Int> [public scan] { }")
    params = (n.Param("a", INT), n.Param("state", n.TypeRef("x.y")))
    returns = n.TypeRef("Map", (INT,))
    assert handler == n.Handler("f", params, ("public", "scan"), n.Block(()), returns)


def test_handler_annotations_accept_arguments() -> None:
    module = module_of("cell A { on f() [scan, role(admin clerk,), user] { 1 } }")
    handler = module.cells[0].sections[0]
    assert isinstance(handler, n.Handler)
    assert handler.annotations == ("scan", "role(admin, clerk)", "user")
    assert handler.named == (n.Annotation("role", ("admin", "clerk")),)
    printed = print_module(module)
    assert "on f() [scan, role(admin, clerk), user] {" in printed
    assert module_of(printed) == module
    for wrong in ("[role()]", '[role("admin)]', "[role(admin]", "[(admin)]"):
        assert errors_of(f"cell A {{ on f() {wrong} {{ 1 }} }}"), wrong


def test_negation_in_a_promise_applies_to_its_operand() -> None:
    face = section_of("face { promise (!a) && b }")
    assert isinstance(face, n.Face)
    a, b = (n.Name(x) for x in "ab")
    assert face.declarations == (n.Promise(n.Binary("&&", n.Unary("!", a), b)),)


def test_keyword_after_cell_is_parsed_as_its_kind() -> None:
    assert module_of("cell test T { }").cells[0].kind == "test"
    assert module_of("cell type state { }").cells[0].name == "state"
    assert errors_of("cell test { }") == ["expected identifier, found '{'"]


def test_uses_come_first() -> None:
    module = module_of('use a use b::c use d.e/f use "x/y" cell A { }')
    assert module.uses == (
        n.Use(("a",)),
        n.Use(("b", "c")),
        n.Use(("d", "e", "f")),
        n.Use((), "x/y"),
    )
    assert errors_of("cell A { } use b") == ["expected 'cell', found 'use'"]


def test_an_empty_file_is_a_module() -> None:
    assert module_of(" // nothing\n") == n.Module((), ())


def test_the_span_of_a_cell_and_of_its_name() -> None:
    text = " cell Main { } \n"
    (cell,) = module_of(text).cells
    assert text[cell.span.start : cell.span.end] == "cell Main { }"
    assert text[cell.name_span.start : cell.name_span.end] == "Main"
