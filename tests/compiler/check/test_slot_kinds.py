"""Every operation on every kind of slot gives the right result, or is reported."""

import pytest

from somac.check import check
from somac.frontend.catalogue.slot_operations import OPERATIONS
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, StandaloneEngine
from tests.support.programs import compile_program

LIST, MAP = "List<Int>", "Map<Int, Int>"
FILL = {LIST: "s.append(5)  s.append(7)", MAP: "s.set(0, 5)  s.set(1, 7)"}
COMMON = {"len": 2, "list": [5, 7], "values": [5, 7], "backend": "memory"}
RESULTS = {
    LIST: {**COMMON, "append": [5, 7, 1]},
    MAP: {**COMMON, "keys": [0, 1], "get": 7, "has": True, "set": [5, 9], "delete": [5]},
}


def source_of(declared, body):
    return f"cell A {{ memory {{ s: {declared} [ephemeral] }} on f() [scan] {{ {body} }} }}"


def outcome(source):
    """Return the handler's result and the warnings about kinds of slots."""
    program = load_text(source, "app.cell").program
    warnings = [warning for warning in check(program, Manifest()) if warning.code == "A451"]
    with App(compile_program(program), StandaloneEngine()) as app:
        return app.call("A", "f"), warnings


@pytest.mark.parametrize("written", [x for x in OPERATIONS if x != "history"])  # which has E660
@pytest.mark.parametrize("declared", FILL)
def test_an_operation_works_or_is_reported(declared, written):
    operation = OPERATIONS[written]
    call = f"s.{written}({', '.join('19'[: operation.arguments])})" + "  s.list" * operation.writes
    result, warnings = outcome(source_of(declared, f"{FILL[declared]}  {call}"))
    if operation.name in RESULTS[declared]:
        assert (result, warnings) == (RESULTS[declared][operation.name], [])
    else:
        assert [warning.span.text.partition("(")[0] for warning in warnings] == [f"s.{written}"]


def test_the_fix_reads_the_items():
    read, expected = "s.get(1)", 7
    source = source_of(LIST, f"{FILL[LIST]}  {read}")
    ((edit,),) = (warning.edits for warning in outcome(source)[1])
    assert outcome(source[: edit.start] + edit.text + source[edit.end :]) == (expected, [])


def test_queries_read_the_items_of_a_list():
    queries = '[s.values |> sum(), s.values |> filter(x => x > 5) |> len(), "{s.values}"]'
    assert outcome(source_of(LIST, f"{FILL[LIST]}  {queries}")) == ([12, 1, "[5, 7]"], [])


def test_a_slot_that_is_only_used_as_the_other_kind_keeps_working():
    assert outcome(source_of(LIST, f"{FILL[MAP]}  [s.values, s.get(1)]")) == ([[5, 7], 7], [])
    assert outcome(source_of(MAP, f"{FILL[LIST]}  s.list")) == ([5, 7], [])
