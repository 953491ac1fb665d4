"""Which handlers read in one statement on PostgreSQL, and what `soma explain` says of the rest."""

import pytest

from somac.load import load_text
from somac.plan.read_plans import read_plan
from somac.reports.query_plans import plans_json, plans_text
from somac.resolve.code.name_resolution import resolve
from somart.core.model.read_plan import CALL

PROGRAM = """cell type Row { next: String }
cell A {
    memory {
        rows: Map<String, Row> [persistent]
        sealed: Map<String, Row> [persistent, encrypted]
        own: Map<String, Row> [persistent, local]
    }
    on f(k: String) { BODY }
    on _next(k: String) -> String { rows[k]?.next ?? "" }
    on _end(k: String) -> String { if rows.has(k) { _end(_next(k)) } else { k } }
}"""
REASONS = {
    "rows.delete(k)": "it writes 'rows'",
    "print(rows[k])": "it uses `print`",
    "_end(k)": "'_end' reads recursively",
    "rows[sha256(_next(k))]": "a read depends on `sha256(_next(k))` in line 8",
    "while rows.has(k) { k = _next(k) }": "a read depends on `k`, changed in a loop",
    'rows[sealed[k]?.next ?? ""]': "a read depends on a row of the encrypted slot 'sealed'",
    'rows[own[k]?.next ?? ""]': "a read depends on a row of the local slot 'own'",
    "sealed.values |> find(r => r.next == k)": "it queries the encrypted slot 'sealed'",
}


def program(body):
    return load_text(PROGRAM.replace("BODY", body), "app.cell").program


@pytest.mark.parametrize("body", ["rows[_next(sha256(k))]", 'sealed["{_next(k)}:1"]', "rows.len"])
def test_a_handler_reads_in_one_statement(body):
    assert "on PostgreSQL:\n    A.f reads in one statement" in plans_text(program(body), 8)


@pytest.mark.parametrize(("body", "reason"), REASONS.items())
def test_the_reason_for_more_statements_is_explained(body, reason):
    assert f"A.f reads step by step, because {reason}" in plans_text(program(body), 8)


def test_a_plan_computes_a_key_with_the_same_form_of_a_builtin():
    loaded = program('rows[last(split(k, ":", 2))]')
    terms = read_plan(loaded, resolve(loaded).handler(loaded.cells[1], "f"))
    assert {term.detail for term in terms if term.op == CALL} == {"split_limited", "last"}


def test_the_obstacle_to_straight_line_code_is_explained():
    checking = program("check_password(k, rows[k]?.next)")
    obstacle = "but is not straight-line code, because it waits for `check_password`"
    assert f"A.f reads in one statement, {obstacle}" in plans_text(checking, 8)
    assert plans_json(program("rows[k]"), 8)["statements"][0]["straight_line"]


def test_a_handler_without_reads_of_the_database_is_not_listed():
    assert plans_json(program("own[k]"), 8)["statements"] == []


@pytest.mark.parametrize(("body", "tries"), [("rows[_next(k)]", True), ("print(rows[k])", False)])
def test_a_cost_verdict_names_the_statement_that_precedes_its_bound(body, tries):
    (cost,) = plans_json(program(body), 8)["costs"]
    assert ("first tries one statement" in cost["message"]) is tries
