"""Queries, foreign keys and unique values share an index if none of them reads more for it."""

import pytest

from somac.plan.descriptions import Extent, column_text, extent_of
from somac.plan.program_plans import plans_of
from tests.support.paths import ROOT
from tests.support.programs import load_program

PAGE = 'filter(r => r.org == a && r.team == b) |> sort_by("day") |> take(5)'
REFERENCE = "[references(team -> teams, cascade)]"


def source(*queries, properties="", rest=""):
    handlers = "\n".join(
        f"on q{number}(a: Int, b: Int) {{ rows.values |> {query} }}"
        for number, query in enumerate(queries)
    )
    return f"""cell type Row {{ org: Int, team: Int, day: Int, name: String }}
cell A {{
    memory {{ teams: Map<Int, Int>, rows: Map<String, Row> {properties} }}
    {handlers}
    {rest}
}}"""


def indexes(text, slot="rows"):
    program = load_program(text)
    layout = plans_of(program).layout(*program.slots[slot])
    return sorted(", ".join(map(column_text, index.columns)) for index in layout.indexes)


def extents(text):
    plans = plans_of(load_program(text))
    cases = (*plans.cases(run) for _, _, run in plans.runs)
    return {extent_of(case, plans.plan(case)) for case in cases}


def test_equalities_are_reordered_to_serve_a_foreign_key():
    assert indexes(source(PAGE)) == ["org, team, day"]
    assert indexes(source(PAGE, properties=REFERENCE)) == ["team, org, day"]


def test_equalities_are_reordered_to_serve_a_count():
    assert indexes(source(PAGE, "count(r => r.team == b)")) == ["team, org, day"]


def test_an_index_keeps_the_order_that_another_query_needs():
    queries = PAGE, "count(r => r.org == a)", "count(r => r.team == b)"
    assert indexes(source(*queries)) == ["org, team, day", "team"]


def test_a_page_keeps_its_index_in_key_order():
    assert indexes(source(PAGE, "filter(r => r.team == b) |> take(5)")) == [
        "org, team, day",
        "team",
    ]


def test_a_declared_index_stays_as_it_is():
    text = source("count(r => r.team == b)", properties="[indexed(org, team)]")
    assert indexes(text) == ["org, team", "team"]


def test_a_foreign_key_and_a_unique_value_work_with_one_index(soma_on):
    script = """on run() {
        for team in [1, 2] {
            teams.set(team, 0)
            for name in ["x", "y"] { rows.set("{name}{team}", { org: 1, team, day: 0, name }) }
        }
        teams.delete(1)
        let duplicate = try { rows.set("z", { org: 1, team: 2, day: 0, name: "x" }) }
        [rows.keys, duplicate.error != ()]
    }"""
    properties = "[unique(name, team), references(team -> teams, cascade)]"
    text = source(properties=properties, rest=script)
    assert indexes(text) == ["team, name"]
    assert soma_on(text, "run").out == '[["x2", "y2"], true]\n'


@pytest.mark.parametrize(
    ("second", "extent"),
    [
        ("r.org == a", Extent.COUNT),
        ("r.team == b && a == r.org", Extent.COUNT),
        ("r.org == b", Extent.RANGES),
    ],
)
def test_a_repeated_equality_loads_no_rows(second, extent):
    query = f"filter(r => r.org == a) |> filter(r => {second}) |> len()"
    assert extents(source(query)) == {extent}


def test_an_equality_counts_after_an_assignment_or_a_branch_without_it(soma_on):
    script = """on run() {
        for org in [1, 2] { rows.set("{org}", { org, team: 0, day: 0, name: "" }) }
        [assigned(1), branched(1, false), branched(1, true)]
    }
    on assigned(a: Int) {
        let selected = rows.values |> filter(r => r.org == a)
        a = 2
        selected |> filter(r => r.org == a) |> len()
    }
    on branched(a: Int, is_early: Bool) {
        let selected = rows.values
        if is_early { selected = selected |> filter(r => r.org == a) }
        selected |> filter(r => r.org == a) |> len()
    }"""
    assert soma_on(source(rest=script), "run").out == "[0, 1, 1]\n"


def test_a_total_in_any_order_needs_no_index_in_key_order():
    selection = "filter(r => r.org == a && r.day + b > r.team)"
    page = 'filter(r => r.org == a) |> sort_by("day") |> take(5)'
    total = f'{selection} |> agg(r => ({{}}), "day:sum")'
    assert indexes(source(page, total)) == ["org, day"]
    assert indexes(source(page, total.replace(":sum", ":max"))) == ["org", "org, day"]


def test_a_table_and_its_api_share_their_indexes():
    text = (ROOT / "bench/billing/main.cell").read_text()
    assert indexes(text, "usage") == [
        "account",
        "invoice",
        "meter, org, region, sum(cents)",
        "org, day desc, key, meter, region",
        "org, region, meter, sum(cents)",
        "org, the words of (note)",
        "org, units desc, key, meter, region",
    ]
