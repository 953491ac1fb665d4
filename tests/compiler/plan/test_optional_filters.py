"""Checking a query plans few combinations of its optional filters, with the result of all."""

import random

import pytest

from somac.check import check
from somac.check.storage import query_costs
from somac.load import load_text
from somac.manifest import Manifest
from somac.plan import program_plans
from somac.plan.program_plans import ProgramPlans, plans_of

FILTERS = {
    "code: String?": "code == () || r.code == code",
    "owner: String?": "owner == () || r.owner == owner",
    "rank: Int?": "rank == () || r.rank == rank",
    "paid: Bool?": "paid == () || r.paid == paid",
    "shut: Bool?": "shut == () || r.shut == shut",
    "after: Int?": "after == () || r.due > after",
    "until: Int?": "until == () || r.due <= until",
    "ids: List<Int>": "ids == [] || contains(ids, r.id)",
    "tag: String?": "tag == () || contains(r.tags, tag)",
    "word: String?": "word == () || contains(r.code, word)",
    "only: Bool": "!only || r.paid",
    "known: Bool": "!known || (other.values |> any(x => x > r.id))",
}
REQUIRED = ["r.team == team", "r.team == team", "r.shut", "r.due > team", "true"]
ORDERS = ["", '|> sort_by("due")', '|> sort_by(order, "desc")', "|> reverse()"]
ENDS = ["|> take(9)", "|> take(9)", "|> take(-1)", "|> len()", '|> sum_by("rank")', ""]
POLICIES = ["", "", "!r.shut || r.owner == caller.user", "len(r.code) > len(caller.user ?? r.code)"]
PROPERTIES = ["", "", ", indexed(paid, shut)", ", indexed(team, paid, shut)", ", encrypted"]


def source(filters, required, order, end, policy="", properties="", annotation=""):
    stages = " ".join(f"|> filter(r => {FILTERS[name]})" for name in filters)
    if policy:
        policy = f'policy "visible" for r in rows {{ {policy} }}'
    return f"""cell type Row {{ id: Int, team: Int, code: String, owner: String, rank: Int,
    due: Int, paid: Bool, shut: Bool, tags: List<String> }}
cell A {{
    memory {{
        rows: Map<String, Row> [persistent{properties}]
        other: Map<String, Int> [persistent]
    }}
    {policy}
    on flagged() {{ rows.values |> filter(r => r.paid && r.shut) |> take(5) }}
    on search(team: Int, order: String, {", ".join(filters)}) {annotation} {{
        require contains(["due", "rank"], order) else 400 "unknown order"
        rows.values |> filter(r => {required}) {stages} {order} {end}
    }}
}}"""


def outcome(text):
    program = load_text(text, "app.cell").program
    diagnostics = [(d.code, d.message, d.span.start) for d in check(program, Manifest())]
    return diagnostics, plans_of(program).layout(*program.slots["rows"]).indexes


class ExhaustivePlans(ProgramPlans):
    """Plans every combination to choose the indexes."""

    def _needs_at_most(self, limit, cases):
        distinct = {
            index._replace(columns=tuple(column.removesuffix(" desc") for column in index.columns))
            for case in cases
            for index in self._missing(case)
        }
        longest = [a for a in distinct if not any(program_plans._is_prefix(a, b) for b in distinct)]
        return len(longest) <= limit

    def _drop_unused_indexes(self, runs):
        cases = [case for case in self._all_cases(runs) if case.source.slot[1].name == "rows"]
        slot = cases[0].source.slot
        needed = {index for case in cases for index in self.plan(case).indexes}
        columns = {index.columns for index in needed}
        needed.update(index for index in self.declared(slot) if index.columns not in columns)
        self._layouts[id(slot[1])] = self.layout(slot)._replace(indexes=tuple(sorted(needed)))


def generated(seed):
    rng = random.Random(seed)
    filters = rng.sample(list(FILTERS), rng.randint(1, 5))
    parts = map(rng.choice, (REQUIRED, ORDERS, ENDS, POLICIES, PROPERTIES))
    return source(filters, *parts, annotation="[bounded]" if rng.random() < 0.1 else "")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(30))
def test_check_agrees_with_planning_every_combination(seed, monkeypatch):
    text = generated(seed)
    actual = outcome(text)
    monkeypatch.setattr(program_plans, "ProgramPlans", ExhaustivePlans)
    monkeypatch.setattr(query_costs, "_warning_costs", query_costs.costs_of)
    assert actual == outcome(text), text


def test_a_scan_that_only_an_optional_flag_causes_is_reported():
    """With a flag, its index looks narrower than the range of teams."""
    filters = ["paid: Bool?", "shut: Bool?", "code: String?", "owner: String?"]

    def scans(filters):
        diagnostics, _ = outcome(source(filters, "r.team > team && r.team < 9", "", ""))
        return [message for code, message, _ in diagnostics if code == "A470"]

    assert scans(filters)
    assert not scans(filters[2:])


@pytest.mark.slow
def test_planner_calls_do_not_double_with_each_filter(monkeypatch):
    calls = []
    plan = program_plans.Plan

    def counted(*args):
        calls.append(args)
        return plan(*args)

    def count(size):
        calls.clear()
        filters = [name for name in FILTERS if name != "shut: Bool?"][:size]
        outcome(source(filters, "r.team == team", ORDERS[2], "|> take(9)"))
        return len(calls)

    monkeypatch.setattr(program_plans, "Plan", counted)
    assert count(8) <= 3 * count(4)  # for 16 times as many combinations
