"""Lists with optional filters give the results of a scan, and load no row that they reject."""

import json
from decimal import Decimal
from random import Random

import pytest
import trio

from somac.load import load, load_text
from somac.plan.program_plans import ProgramPlans, plans_of
from somac.reports.query_plans import plans_text
from somart.core.base import limits
from somart.core.storage.rows import TableEntry
from somart.core.values.row_source import row_source
from somart.postgres.store.statements.reader import StatementReader
from tests.runtime.rules.rule_backends import BACKENDS, Backend
from tests.support.paths import ROOT

LONG = "x" * 300  # an index truncates this
STATUSES = ["open", "opened", "", "a\0b", LONG + "1", LONG + "2"]
FILTERS = {
    "status: String?": ("r.status == status", STATUSES, lambda r, x: r["status"] == x),
    "rank: Int?": ("r.rank == rank", [-1, 0, 10], lambda r, x: r["rank"] == x),
    "paid: Bool?": ("r.paid == paid", [True, False], lambda r, x: r["paid"] == x),
    "other: Int?": ("r.rank != other", [0, 1], lambda r, x: r["rank"] != x),
    "since: Int?": ("r.day >= since", [2, 9, 11], lambda r, x: r["day"] >= x),
    "until: Int?": ("r.day < until", [5, 10], lambda r, x: r["day"] < x),
    "least: Decimal?": (
        "r.total > least",
        [Decimal("-1"), Decimal("1.50")],
        lambda r, x: r["total"] > x,
    ),
    "start: String?": (
        "starts_with(r.name, start)",
        ["a", "ab"],
        lambda r, x: r["name"].startswith(x),
    ),
    "teams: List<Int>?": ("contains(teams, r.team)", [[1], [2, 0, 2]], lambda r, x: r["team"] in x),
}
"""The condition of each parameter, some values for it, and the same condition in Python."""
TESTABLE = list(FILTERS)
FILTERS |= {
    "tag: String?": ("contains(r.tags, tag)", ["a", "b"], lambda r, x: x in r["tags"]),
    "word: String?": ("contains(r.name, word)", ["b"], lambda r, x: x in r["name"]),
    # A statement on PostgreSQL does not know this operand before it runs.
    "alias: Int?": ("r.team == (aliases[alias] ?? 1)", [7], lambda r, _: r["team"] == 1),
}
PAGE = 4
PROGRAM = """
cell type Row {{ id: Int, status: String, rank: Int?, paid: Bool, day: Int, total: Decimal,
    name: String, team: Int, tags: List<String> }}
cell Shop {{
    SCALE(rows)
    memory {{
        rows: Map<{key_type}, Row> [persistent]
        aliases: Map<Int, Int> [persistent]
    }}
    on put(new: List<Row>) {{ for r in new {{ rows.set({key}, r) }} }}
    on _matching({parameters}) -> List<Row> {{ rows.values |> filter(r => {condition}) }}
    on page(sort: String, skip: Int, {parameters}) [GET "/page"] {{
        require contains({sorts}, sort) else 422 "no such column"
        let found = _matching({names})
        let items = found |> sort_by(sort, "{direction}") |> drop(skip) |> take({page})
        return {{ items, total: len(found) }}
    }}
    on total({parameters}) [GET "/total"] {{ len(_matching({names})) }}
    on edit(new: List<Row>, sort: String, skip: Int, {parameters}) {{
        put(new)
        page(sort, skip, {names})
    }}
}}"""


def random_row(rng, number):
    return {
        "id": number,
        "status": rng.choice(STATUSES),
        "rank": rng.choice([None, -1, 0, 1, 10]),
        "paid": rng.random() < 0.5,
        "day": rng.randrange(13),
        "total": Decimal(rng.randrange(-8, 12)) / 4,
        "name": rng.choice(["a", "ab", "abc", "b", "a" + LONG, "a" + LONG + "b"]),
        "team": rng.randrange(4),
        "tags": rng.sample("abc", rng.randrange(3)),
    }


class GeneratedList:
    """A program with a list, and the rows that it should have."""

    def __init__(self, seed):
        self.rng = rng = Random(seed)
        self.filters = rng.sample(TESTABLE, rng.randint(2, 4))
        self.sorts = rng.sample(["day", "total", "name", "id"], rng.randint(1, 3))
        self.is_descending = rng.random() < 0.5
        self.key_type = (int, str)[seed % 2]
        self.rows = {}

    def source(self):
        names = [parameter.partition(":")[0] for parameter in self.filters]
        tests = [
            f"({a} == () || {FILTERS[b][0]})" for a, b in zip(names, self.filters, strict=True)
        ]
        return PROGRAM.format(
            key_type="Int" if self.key_type is int else "String",
            key="r.id" if self.key_type is int else '"{r.id}"',
            parameters=", ".join(self.filters),
            names=", ".join(names),
            condition=" && ".join(tests),
            sorts=json.dumps(self.sorts),
            direction="desc" if self.is_descending else "asc",
            page=PAGE,
        )

    def written(self, numbers):
        """Return new rows, which the program is about to store."""
        new = [random_row(self.rng, number) for number in numbers]
        self.rows.update({row["id"]: row for row in new})
        return new

    def arguments(self):
        """Return a sort column, an offset and the values of the filters."""
        rng = self.rng
        values = [rng.choice(FILTERS[x][1]) if rng.random() < 0.7 else None for x in self.filters]
        return rng.choice(self.sorts), rng.choice([0, 0, PAGE]), *values

    def matching(self, values):
        given = [
            (FILTERS[x][2], v) for x, v in zip(self.filters, values, strict=True) if v is not None
        ]
        rows = sorted(self.rows.values(), key=lambda row: self.key_type(row["id"]))
        return [row for row in rows if all(test(row, value) for test, value in given)]

    def page(self, sort, skip, *values):
        rows = sorted(self.matching(values), key=lambda row: row[sort], reverse=self.is_descending)
        return {"items": rows[skip : skip + PAGE], "total": len(rows)}


@pytest.fixture
def backend(request, tmp_path):
    fixture = {"postgres": "database_url", "shards": "shard_urls"}.get(request.param)
    return Backend(request.param, tmp_path, fixture and request.getfixturevalue(fixture))


@pytest.fixture
def loaded(monkeypatch):
    """The ids of the rows that are decoded, or that a statement fetches."""
    ids = []
    new_entry, new_reader = TableEntry.__init__, StatementReader.__init__

    def entry(self, value, *args, **options):
        if type(value) is dict and "day" in value:
            ids.append(value["id"])
        new_entry(self, value, *args, **options)

    def reader(self, fetcher, commits, facts, on_miss):
        for table, rows in facts.rows.items():
            if table.name.endswith("rows"):
                ids.extend(int(key) for key in rows if key)
        new_reader(self, fetcher, commits, facts, on_miss)

    monkeypatch.setattr(TableEntry, "__init__", entry)
    monkeypatch.setattr(StatementReader, "__init__", reader)
    # Few rows then take both routes of a race, and several pages.
    monkeypatch.setattr(limits, "QUERY_RIVAL_KEYS", 16)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 50)
    return ids


async def check_lists(call, generated, loaded):
    for _ in range(12):
        sort, skip, *values = generated.arguments()
        matching = {row["id"] for row in generated.matching(values)}
        loaded.clear()
        assert await call("total", *values) == len(matching), values
        assert not loaded, values
        assert await call("page", sort, skip, *values) == generated.page(sort, skip, *values)
        assert matching.issuperset(loaded), (sort, values)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
@pytest.mark.parametrize("seed", range(4))
def test_a_list_equals_a_scan_and_loads_no_rejected_row(backend, seed, loaded):
    generated = GeneratedList(seed)

    async def test():
        async with backend.deploy(generated.source()) as call:
            await call("put", generated.written(range(150)))
            await check_lists(call, generated, loaded)
            for size in (1, 3, 70):  # a transaction sees its own writes
                new = generated.written(generated.rng.sample(range(170), size))
                arguments = generated.arguments()
                assert await call("edit", new, *arguments) == generated.page(*arguments)
        async with backend.deploy(generated.source()) as call:
            await call("total", *generated.arguments()[2:])  # a node may load a small slot whole
            await check_lists(call, generated, loaded)

    trio.run(test)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.usefixtures("loaded")
def test_filters_that_need_rows_agree_with_a_scan(backend, seed):
    generated = GeneratedList(seed)
    generated.filters[1:-1] = list(FILTERS)[len(TESTABLE) :]

    async def test():
        async with backend.deploy(generated.source()) as call:
            await call("put", generated.written(range(150)))
            for _ in range(25):
                arguments = generated.arguments()
                assert await call("page", *arguments) == generated.page(*arguments), arguments

    trio.run(test)


@pytest.mark.parametrize("seed", range(8))
def test_filters_add_columns_but_no_indexes(seed, monkeypatch):
    def indexes():
        program = load_text(GeneratedList(seed).source().replace("SCALE(rows)", "")).program
        return plans_of(program).layout(*program.slots["rows"]).indexes

    extended = indexes()
    monkeypatch.setattr(ProgramPlans, "_carry_columns", lambda _self: None)
    assert len(extended) <= len(indexes())


def test_an_index_gets_no_column_of_another_slot():
    """One branch of Conduit's search reads the articles, and another the keys of favorites."""
    program = load(str(ROOT / "examples" / "conduit" / "main.cell")).program
    indexes = plans_of(program).layout(*program.slots["articles"]).indexes
    assert any(index.columns[-1].startswith(".author") for index in indexes)
    assert not any("|key(1)" in str(index) for index in indexes)


def test_explain_names_the_tests_of_entries():
    generated = GeneratedList(0)
    generated.filters = ["status: String?", "rank: Int?", "since: Int?"]
    generated.sorts, generated.is_descending = ["day", "total"], True
    text = plans_text(load_text(generated.source().replace("SCALE(rows)", "")).program)
    assert "has an index on total desc and key and rank and status and day," in text
    assert "testing status == status and day >= since on the index entries" in text


DOWNLOADS = """
cell type Row { id: Int, day: Int, team: Int }
cell Shop {
    SCALE(rows)
    memory { rows: Map<Int, Row> [persistent] }
    on put(new: List<Row>) { for r in new { rows.set(r.id, r) } }
    on period(since: Int) [GET "/period"] {
        rows.values |> filter(r => r.day >= since) |> stream_jsonl()
    }
    on by_team(since: Int) [GET "/teams"] {
        rows.values |> filter(r => r.day >= since) |> sort_by("team", "desc") |> stream_jsonl()
    }
}"""


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_download_loads_only_its_range(backend, loaded):
    rows = [{"id": number, "day": number * 7 % 30, "team": number % 4} for number in range(400)]

    async def downloaded(call, handler, since):
        read = row_source((await call(handler, since))["_body"]).open(())
        body = b""
        while chunk := await read():
            body += chunk
        return list(map(json.loads, body.splitlines()))

    async def test():
        async with backend.deploy(DOWNLOADS) as call:
            await call("put", rows)
            for since in (30, 29, 15):
                expected = [row for row in rows if row["day"] >= since]
                loaded.clear()
                assert await downloaded(call, "period", since) == expected
                assert await downloaded(call, "by_team", since) == sorted(
                    expected, key=lambda r: -r["team"]
                )
                assert {row["id"] for row in expected}.issuperset(loaded)

    trio.run(test)


def test_explain_names_the_range_of_a_download():
    text = plans_text(load_text(DOWNLOADS.replace("SCALE(rows)", "")).program)
    assert text.count("streams the rows with day >= since\n    after sorting their keys") == 2
    assert "writes 1 index entry per row" in text
