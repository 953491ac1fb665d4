"""Next and Previous continue from a row: they give the pages of offsets, without reading those."""

import json
from contextlib import asynccontextmanager
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
import trio

from somart.core.base import limits
from somart.core.queries.execution import Execution
from somart.core.queries.row_positions import encoded_position
from somart.core.txn.slots.prepared_queries import PreparedQuery
from somart.core.txn.transaction import CURRENT
from tests.runtime.pages.law.twins import Twin
from tests.runtime.pages.visitor import Shown
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

SOURCE = """
cell type Status { variants { Open, Paid, Void } }
cell type Bill { id: Int, code: String, owner: String, status: Status, due: Int?, note: String }
const DUE = [0, 1, 2, 3, 5, 6, 7, 8, 9, 11]
cell Office {
    memory {
        bills: Map<Int, Bill> [persistent]
        codes: Map<String, Bill> [persistent, public]
        pairs: Map<(String, Int), Bill> [persistent, public]
    }
    policy "some bills are private" [any_caller] for b in bills {
        b.owner == caller.user || b.owner == "all"
    }
    on login(name: String) [POST "/login", public] { sign_in(name) }
    on put(rows: List<Bill>) [POST "/bills", user, bypass_policies] {
        for b in rows {
            bills.set(b.id, b)
            codes.set(b.code, b)
            pairs.set((b.owner, b.id), b)
        }
    }
    page by_id() [GET "/bills", user] {
        table [filter(status), sort(id, status, due, note)] for b in bills { id, status, due, note }
    }
    page by_code() [GET "/codes", user, scan] {
        table [key(code), sort(status, due)] for b in codes where b.due != 3 { id, status }
    }
    page unsorted() [GET "/unsorted", user] { table [key(code)] for b in codes { id } }
    page some_due() [GET "/due", user] {
        table [key(owner, id), sort(due)] for b in pairs where contains(DUE, b.due) { id, due }
    }
}
"""
ROWS = 160
LISTS = [
    "/unsorted?",
    "/bills?status=Open&sort=due",
    *(
        f"/{path}?sort={field}&dir={order}"
        for path, fields in {"bills": "id status due note", "codes": "status", "due": "due"}.items()
        for field in fields.split()
        for order in ("asc", "desc")
    ),
]
_HTML = {"accept": "text/html"}


def bill(number, **fields):
    return {
        "id": number,
        "code": f"c{number * 37 % 1000}",
        "owner": ["ann", "all", "ann", "all", "bob"][number % 5],
        "status": "Paid" if number % 4 == 0 else "Open",
        "due": None if number % 7 == 0 else number % 12,
        "note": f"{number * 13 % 40:02} " + "long " * (60 if number % 6 == 3 else 1),
        **fields,
    }


class Clerk:
    """Ann, who cannot read Bob's bills. The counts are those of her last page."""

    def __init__(self, twin):
        self._twin = twin
        self.rows_read, self.has_continued, self.is_one_statement = 0, False, False

    async def send(self, method, address, body=None):
        response = await self._twin.send("ann", method, address, json.dumps(body) if body else "")
        assert response.status < 300, response.body

    async def open(self, address):
        self.rows_read, self.has_continued, self.is_one_statement = 0, False, False
        response = await self._twin.send("ann", "GET", address, "", _HTML)
        assert response.status == 200, address
        return Shown(None, address, response)

    async def follow(self, page, relation):
        return await self.open(link(page, relation))


def link(page, relation):
    return page.document.find(rel=relation)["href"]


def changed(address, **parameters):
    parts = urlsplit(address)
    return f"{parts.path}?{urlencode(dict(parse_qsl(parts.query)) | parameters)}"


@pytest.fixture(scope="module")
def spec():
    return compile_text(SOURCE)


@pytest.fixture(params=["embedded", "postgres"])
def office(request, spec, monkeypatch):
    """A function that starts a node with some bills, and yields its `Clerk`."""
    url = request.getfixturevalue("database_url") if request.param == "postgres" else None
    twin = Twin(spec, url)
    clerk = Clerk(twin)
    read, at_position = PreparedQuery.page, Execution._page_at_position

    async def counting(query, cursor, most):
        rows = await read(query, cursor, most)
        clerk.rows_read += len(rows)
        return rows

    async def continuing(execution, ranges):
        clerk.is_one_statement = CURRENT.get().is_fetched  # after a miss, the query runs again
        page = await at_position(execution, ranges)
        clerk.has_continued |= page is not None
        return page

    monkeypatch.setattr(PreparedQuery, "page", counting)
    monkeypatch.setattr(Execution, "_page_at_position", continuing)
    monkeypatch.setattr(limits, "QUERY_RIVAL_KEYS", 1)  # or so few matches would just be sorted

    @asynccontextmanager
    async def running(rows=ROWS):
        async with twin.running():
            await clerk.send("POST", "/login", {"name": "ann"})
            await clerk.send("POST", "/bills", [*map(bill, range(1, rows + 1))])
            yield clerk

    running.is_remote = url is not None
    return running


def test_next_and_previous_give_the_pages_of_offsets(office):
    async def walk(clerk, address):
        page = await clerk.open(address)
        pages, continued = [page.column()], []
        while page.document.find(rel="next"):
            page = await clerk.follow(page, "next")
            continued.append(clerk.has_continued)
            pages.append(page.column())
            assert page.column() == (await clerk.open(changed(address, page=len(pages)))).column()
        for number in range(len(pages) - 1, 1, -1):
            page = await clerk.follow(page, "prev")
            continued.append(clerk.has_continued)
            assert page.column() == pages[number - 1], address
            assert page.texts(".ui-pager span") == [f"Page {number}"]
        assert "_at" not in link(page, "prev")
        assert len(pages) > 2
        assert all(continued), address

    async def main():
        async with office() as clerk:
            for address in LISTS:
                await walk(clerk, address)

    trio.run(main)


def test_a_late_page_reads_as_many_rows_as_the_second(office):
    async def main():
        async with office(600) as clerk:
            for address in "/bills?sort=status&dir=desc", "/due?sort=due", "/unsorted?":
                await clerk.follow(await clerk.open(address), "next")
                second = clerk.rows_read
                late = await clerk.open(changed(address, page=12))
                for relation in "next", "prev":
                    await clerk.follow(late, relation)
                    assert 25 <= clerk.rows_read <= second + 5 < 90, address
                await clerk.open(address)
                assert clerk.is_one_statement == office.is_remote, address

    trio.run(main)


def test_a_position_counts_only_while_its_row_stays_in_place(office):
    async def main():
        async with office() as clerk:
            first = await clerk.open("/bills?sort=due")
            address, edge = link(first, "next"), int(first.column()[-1])
            second = (await clerk.open(address)).column()
            await clerk.send("POST", "/bills", [bill(1000, due=None, owner="ann")])
            assert (await clerk.open(address)).column() == second
            others = {"dir": "desc"}, {"sort": "id"}, {"status": "Paid"}, {"page": 3}
            for parameters in others:
                await clerk.open(changed(address, **parameters))
                assert not clerk.has_continued, parameters
            for fields in {"due": 11}, {"owner": "bob"}:
                await clerk.send("POST", "/bills", [bill(edge, **fields)])
                by_offset = await clerk.open("/bills?sort=due&page=2")
                assert (await clerk.open(address)).source == by_offset.source

    trio.run(main)


def test_no_position_has_the_checksum_of_a_field_that_the_table_does_not_show(office):
    async def main():
        async with office() as clerk:
            assert "_at" not in link(await clerk.open("/codes?sort=due"), "next")
            page = await clerk.open("/codes?sort=status")
            await clerk.send("POST", "/bills", [bill(int(page.column()[-1]), due=99)])
            assert link(await clerk.open(page.address), "next") == link(page, "next")

    trio.run(main)


def test_a_forged_position_gives_the_page_of_the_offset(office):
    def of_bill(number, query):
        row = bill(number)
        return encoded_position(
            24, [number], [row[x] for x in ("id", "status", "due", "note")], query
        )

    keys = "[]", "[4000]", '["1"]', "[1,2]", "[[1]]", "[1.5]", "[true]", "[" * 400, '["__x"]'
    keys += '["\\ud800"]', '["\\u0000"]', '["ann","1"]', f"[{'9' * 450}]"
    malformed = ["", "é", "24", "24.0.[1]", *(f"24.00000000.{key}" for key in keys)]

    async def main():
        async with office() as clerk:
            await clerk.open(f"/bills?page=2&{urlencode({'_at': of_bill(1, {})})}")
            assert clerk.has_continued  # so the next ones fail only because of their rows
            forged = {
                "/bills?page=2": [of_bill(4, {}), *malformed],  # Bob's
                "/bills?page=2&status=Open": [of_bill(8, {"status": "Open"})],  # paid
                "/unsorted?page=2": malformed,
                "/due?page=2": malformed,
            }
            for address, positions in forged.items():
                expected = (await clerk.open(address)).source
                for position in positions:
                    assert (await clerk.open(changed(address, _at=position))).source == expected

    trio.run(main)
