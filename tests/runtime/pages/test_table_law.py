"""A table's count, totals, export, selection, figures and charts agree with its pages.

`pytest -s` prints what each trial has covered.
"""

import pytest
import trio

from somac.frontend import nodes as n
from somac.frontend.ast_walk import rewrite
from somac.pages import page_handlers, selections, table_queries, tables, ways
from somac.pages.syntax import annotated
from somart.core.queries import execution
from somart.core.storage.cursor import Start
from tests.runtime.pages.law.generator import generate
from tests.runtime.pages.law.reports import ReportTrial
from tests.runtime.pages.law.sights import Violation
from tests.runtime.pages.law.twins import ThreeNodes
from tests.support.soak_cases import soak_count

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

STEPS = 8


def run_trial(seed, place=None, column="rank", scale=""):
    source, world = generate(seed, has_reports=True)
    source += scale
    trial = ReportTrial(source.replace("name, tag, rank", f"name, tag, {column}"), world, seed)
    trio.run(trial.run, place, STEPS)
    print(f"seed {seed}:", dict(trial.counts))
    covered = {"totals", "accepted", "rejected", "invalid filters", "points of charts"}
    assert trial.counts.keys() >= covered


@pytest.mark.parametrize("count", [2, soak_count(40)])
def test_generated_reports(tmp_path, count):
    for seed in range(count):
        run_trial(seed, tmp_path / str(seed))


@pytest.mark.parametrize("count", [1, soak_count(8)])
def test_generated_reports_on_postgres(postgres_server, count):
    for seed in range(100, 100 + count):
        with postgres_server.database() as url:
            run_trial(seed, url)


@pytest.mark.parametrize("count", [1, soak_count(8)])
@pytest.mark.parametrize("consistency", ["strong", "causal", "eventual"])
def test_generated_reports_on_a_cluster(tmp_path, consistency, count):
    scale = f"scale {{ replicas: 3, consistency: {consistency}, tolerance: 1 }}"
    serving = 3 if consistency == "strong" else 1  # another replica may lag behind the last write
    for seed in range(200, 200 + count):
        run_trial(seed, ThreeNodes(tmp_path / str(seed), serving), scale=scale)


def test_a_computed_column_is_refused_unless_it_has_the_total(monkeypatch):
    run_trial(0, column="rank: x.rank")
    with pytest.raises(Exception, match="`sum` uses the stored 'rank'"):
        run_trial(0, column="rank: x.rank + 1")
    monkeypatch.setattr(table_queries.TableQuery, "_check_computed_columns", lambda _: None)
    with pytest.raises(Violation, match="totals"):
        run_trial(0, column="rank: x.rank + 1")


def without_filters(lines, query):
    def unfiltered(node):
        return query.rows.query() if node == n.Name("_matches") else node

    return [rewrite(line, unfiltered) for line in lines]


def totals_of_all_rows(scope, query, totals_of=tables.totals_of):
    lines, totals = totals_of(scope, query)
    return without_filters(lines, query), totals


def all_rows_as_matches(selection, form, asked=selections.Selection.asked):
    return without_filters(asked(selection, form), selection._query)


def export_as_the_system(way, name, *rest, route=ways.Way.route):
    notes = [n.Annotation("bypass_policies", ())] if name.endswith("export") else []
    return annotated(route(way, name, *rest), notes)


def summary_as_the_system(page, handler=page_handlers.LoweredPage.handler):
    route = handler(page)
    notes = [n.Annotation("bypass_policies", ())] if route.name.startswith("summary") else []
    return annotated(route, notes)


def any_key(_query, listed):
    return listed


def always_mirrored(key, row, _is_mirrored):
    return Start(key, row, True)


PLANTED_BUGS = {
    "Next reads backwards": (execution, "Start", always_mirrored, "Next"),
    "totals ignore the filters": (tables, "totals_of", totals_of_all_rows, "totals"),
    "all matches ignore them": (selections.Selection, "asked", all_rows_as_matches, "all matches"),
    "an export ignores the policies": (ways.Way, "route", export_as_the_system, "export"),
    "a chart ignores them": (page_handlers.LoweredPage, "handler", summary_as_the_system, "charts"),
    "an error drops the filters": (table_queries.PageQuery, "is_valid", n.Bool(True), "invalid"),
    "keys need not match": (table_queries.TableQuery, "matches_among", any_key, "reaches"),
}


@pytest.mark.parametrize("bug", PLANTED_BUGS)
def test_the_law_finds_a_planted_bug(monkeypatch, bug):
    *patch, message = PLANTED_BUGS[bug]
    monkeypatch.setattr(*patch)

    def search():
        for seed in range(1, 9):
            run_trial(seed)

    with pytest.raises(Violation, match=message):
        search()
