"""Warnings about code that expects ids to follow time or to stay small."""

import pytest

from somac.analyses.id_flow import id_sources
from tests.compiler.check.checked_programs import findings
from tests.compiler.flow.flow_ways import WAYS, codes_through, program_through

ADD = "let id = next_id()  tickets.set(id, { id, created: now_ms(), parent: 0 })"


def codes(query="0", consistency="eventual", add=ADD, bound=""):
    text = f"""cell type Ticket {{ id: Int, created: Int, parent: Int {bound} }}
    cell Desk {{
        scale {{ replicas: 3, consistency: {consistency} }}
        memory {{ tickets: Map<Int, Ticket> [persistent] }}
        on add() {{ {add} }}
        on _draft() {{ {{ id: next_id(), created: now_ms() }} }}
        on _all() {{ tickets.values }}
        on page(after: Int) [scan] {{ {query} }}
    }}"""
    diagnostics = findings(text)
    assert not [error.message for error in diagnostics if error.code.startswith("E")]
    return [diagnostic.code for diagnostic in diagnostics if diagnostic.code in ("W173", "W174")]


@pytest.mark.parametrize(
    "query",
    [
        'tickets.values |> sort_by("id", "desc") |> take(3)',
        "tickets.values |> filter(t => t.parent == 1) |> sort_by(t => -t.id)",
        '_all() |> sort_by("id")',
        'tickets.values |> max_by("id")',
        "tickets.values |> filter(t => t.id > after) |> take(20)",
        "tickets.keys |> filter(id => id > after) |> take(20)",
        "tickets.keys |> sort()",
        "tickets.values |> reverse() |> take(3)",
        "tickets.values |> last()",
    ],
)
def test_an_order_by_ids_needs_a_strong_cell(query):
    assert codes(query) == codes(query, "causal") == ["W173"]
    assert codes(query, "strong") == []


@pytest.mark.parametrize(
    "query",
    [
        'tickets.values |> sort_by("created", "desc") |> take(3)',
        """tickets.values |> filter(t => t.created > 5 || (t.created == 5 && t.id > after))
            |> sort_by("created", "id")""",
        "tickets.values |> filter(t => t.id == after || t.parent > after)",
    ],
)
def test_other_orders_and_ties_are_accepted(query):
    assert codes(query) == []


def test_an_id_is_followed_through_helpers_and_spreads():
    add = "let ticket = { ..._draft(), parent: 0 }  tickets.set(ticket.id, ticket)"
    assert codes('tickets.values |> sort_by("id")', add=add) == ["W173"]
    assert codes("tickets.keys |> last()", add=add) == ["W173"]
    assert codes('tickets.values |> sort_by("id")', add=ADD.replace("next_id()", "7")) == []


def test_a_field_that_gets_an_id_must_hold_those_after_a_restore():
    add = ADD.replace("parent: 0", "parent: id")
    assert codes(add=add, bound="[ge(0), le(2147483647)]") == ["W174"]
    assert codes(add=add, bound="[le(9223372036854775807)]") == []
    assert codes(bound="[le(2147483647)]") == []


@pytest.mark.parametrize("way", WAYS)
def test_an_id_is_followed_in_every_way_and_its_neighbour_is_not(way):
    parts = {
        "of_type": "Int",
        "declarations": "cell type Row { n: Int [le(99)] }",
        "sections": "memory { rows: Map<Int, Row> }",
    }
    assert "W174" in codes_through(way, "next_id()", "1", "rows.set(1, { n: y })", **parts)
    assert "W174" not in codes_through(way, "1", "next_id()", "rows.set(1, { n: y })", **parts)


@pytest.mark.parametrize("way", sorted(WAYS.keys() - {"slot"}))  # a stored id is no new one
def test_no_spelling_hides_an_order_by_ids(way):
    sections = """scale { replicas: 3, consistency: eventual }
        memory { rows: Map<Int, Int> }
        on newest() [scan] { rows.keys |> last() }"""
    parts = {"of_type": "Int", "sections": sections}
    assert "W173" in codes_through(way, "next_id()", "1", "rows.set(y, 0)", **parts)
    assert "W173" not in codes_through(way, "1", "next_id()", "rows.set(y, 0)", **parts)


@pytest.mark.parametrize("way", WAYS)
def test_a_table_has_the_counter_of_the_new_ids_in_its_keys(way):
    def counters(value, neighbour):
        rows = "memory { rows: Map<Int, Int> }"
        use = "rows.set(y, 0)"
        program = program_through(way, value, neighbour, use, of_type="Int", sections=rows)
        return id_sources(program).get("A.rows")

    assert counters("next_id()", "1") == (None if way == "slot" else {"A": "go"})
    assert counters("1", "next_id()") is None
