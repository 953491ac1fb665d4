"""Runs the law of tables on a generated program with reports (contributing/model-tests.md).

Paging through a table gives the rows that its caller can read and that match, as computed here. The
count, the totals, the export and "all matches" agree with these, and a selection has no other row.
With an invalid filter, none of them has any row. Figures and charts have the unfiltered rows.
Next and Previous lead to the same pages as their numbers.
"""

import csv
import json
from collections import Counter
from decimal import Decimal
from random import Random
from urllib.parse import urlencode

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.parser import parse
from somac.frontend.program import slots_of
from somac.frontend.source import Source
from somart.core.std.csv.csv_writer import unescape_formula
from tests.runtime.pages.law import sights
from tests.runtime.pages.law.inputs import MARK
from tests.runtime.pages.law.probes import LAW_CELL
from tests.runtime.pages.law.sights import require
from tests.runtime.pages.law.twins import Twin
from tests.runtime.pages.visitor import Shown, fields_of
from tests.support.programs import compile_text

_HTML = {"accept": "text/html"}
_FORM = _HTML | {"content-type": "application/x-www-form-urlencoded"}
_FIRST_TOTAL = 3
_TYPOS = ({"rank_from": "1,5"}, {"rank_to": "x"}, {"done": "maybe"}, {"q": "long" * 30})
_SEARCHES = ("marked10", "marked80", "marked803x", "marked801x marked10", "marked1012x marked8")


class Report:
    """What the author has written in a table."""

    def __init__(self, table):
        options = {x.word: [arg.value for arg in x.args] for x in table.rows.options}
        self.slot, (self.key,) = table.rows.source.name, options["key"]
        self.searched, self.sorted = options["search"], options["sort"]
        self._hides_high_ranks = "rank < 4" in table.rows.span.text

    def keys(self, slots, org, query):
        return {str(row[self.key]) for row in self.rows(slots, org, query)}

    def rows(self, slots, org, query):
        """Return the rows that match a query, among those in some `slots`."""
        labels = {pair["left"]: pair["right"]["name"] for pair in slots["labels"]}
        rows = (pair["right"] for pair in slots[self.slot] if pair["right"]["org"] == org)
        return [row for row in rows if self._matches(row, labels, query)]

    def _matches(self, row, labels, query):
        texts = {"name": row["name"], "tag.name": labels.get(row["tag"], "")}
        words = MARK.findall(" ".join(texts[field] for field in self.searched))
        *whole, begun = query.get("q", "").split() or [None]
        return (
            set(whole) <= set(words)
            and (begun is None or any(word.startswith(begun) for word in words))
            and query.get("rank_from", 0) <= row["rank"] <= query.get("rank_to", 4)
            and query.get("done") in (None, json.dumps(row["done"]))
            and not (self._hides_high_ranks and row["rank"] == 4)
        )


class ReportTrial:
    """Random queries of random users, between changes of owners and tenants. Raises Violation."""

    def __init__(self, source, world, seed):
        module = parse(Source("", source)).module
        nodes = [*walk(cell) for cell in module.cells]
        self._reports = [Report(node) for node in nodes if isinstance(node, n.Table)]
        slots = [*slots_of(cell) for cell in module.cells]
        listed = ", ".join(f"{slot}: zip({slot}.keys, {slot}.values)" for slot in slots)
        law = LAW_CELL.replace("SLOTS", listed).replace("SEED", world.seed)
        self._spec, self._users = compile_text(source + law), world.users
        self._rng = Random(seed)
        self._twin = self._user = None
        self.counts = Counter()

    async def run(self, place, steps):
        self._twin = Twin(self._spec, place)
        async with self._twin.running():
            for user, roles in self._users.items():
                login = json.dumps({"user": user, "roles": roles, "claims": {}})
                response = await self._twin.send(user, "POST", "/law/login", login)
                assert response.status == 200, response.body
            seeded = await self._twin.send("ann", "POST", "/law/seed")
            assert seeded.status == 200, seeded.body
            for step in range(steps):
                # Ann sees most, so her first unfiltered table has several pages.
                self._user = self._rng.choice(["ann", "bob", "cat", "dan"]) if step else "ann"
                report = self._rng.choice(self._reports)
                org = self._rng.choice([1, 1, 2]) if step else 1
                query = self._query(report) if step else {}
                await self._step(report, org, query)
                await self._check_summary(report, org)
                if step % 4 == 0:
                    await self._check_typo(f"/{org}/{report.slot}", query)

    def _query(self, report):
        rng = self._rng
        choices = {
            "q": rng.choice(_SEARCHES),
            "done": rng.choice(["true", "false"]),
            "rank_from": rng.randint(0, 2),
            "rank_to": rng.randint(2, 4),
            "sort": rng.choice(report.sorted),
            "dir": "desc",
        }
        return {name: value for name, value in choices.items() if rng.random() < 0.4}

    async def _show(self, address, fields=None):
        request = ("GET", address, "", _HTML)
        if fields is not None:
            request = ("POST", address, urlencode(fields, doseq=True), _FORM)
        response = await self._twin.send(self._user, *request)
        require(response.status < 500, f"{address} fails: {response.body}")
        return Shown(None, address, response)

    async def _slots(self, which):
        return (await self._twin.send(self._user, "GET", f"/law/{which}")).json["slots"]

    async def _step(self, report, org, query):
        visible, path = await self._slots("visible"), f"/{org}/{report.slot}"
        expected, address = report.keys(visible, org, query), f"{path}?{urlencode(query)}"
        pages = await self._pages(address)
        rows = [*_rows_of(page) for page in pages]
        keys = [row[0] for row in rows]
        require(sorted(keys) == sorted(expected), f"{self._user} gets other rows at {address}")
        export = await self._show(f"{path}/-/export.csv?{urlencode(query)}")
        exported = [*csv.reader(export.source.splitlines())][1:] if export.status == 200 else []
        exported = [[*map(unescape_formula, row)] for row in exported]
        require(exported == rows, f"the export of {address} differs for {self._user}")
        hidden = set(MARK.findall(export.source)) - sights.visible_marks(visible, str(org))
        if export.status != 200:  # its link back repeats the query
            hidden -= set(MARK.findall(address))
        require(not hidden, f"the export of {address} shows the hidden texts {hidden}")
        if rows:
            self._check_totals(pages[-1], rows)
            await self._check_selection(report, org, query, pages[0], keys)

    async def _pages(self, address):
        """Return the pages to which Next leads, after comparing the other ways to them."""
        pages = [await self._show(address)]
        while link := pages[-1].document.find(rel="next"):
            page = await self._show(link["href"])
            by_number = await self._show(f"{address}&page={len(pages) + 1}")
            require(_rows_of(page) == _rows_of(by_number), f"Next to {page.address} misses rows")
            previous = await self._show(page.document.find(rel="prev")["href"])
            is_same = _rows_of(previous) == _rows_of(pages[-1])
            require(is_same, f"Previous to {previous.address} misses rows")
            pages.append(page)
            self.counts["further pages"] += 1
            self.counts["positions"] += ("_at=" in page.address) + ("_at=" in previous.address)
        return pages

    async def _check_summary(self, report, org):
        visible = await self._slots("visible")
        rows, page = (
            report.rows(visible, org, {}),
            await self._show(f"/{org}/{report.slot}/summary"),
        )
        hidden = set(MARK.findall(page.source)) - sights.visible_marks(visible, str(org))
        require(not hidden, f"the charts of {page.address} show the hidden texts {hidden}")
        if page.status != 200 and not rows:  # the frame rejects an outsider
            return
        figures = page.texts(".ui-figures dd")
        expected = [str(len(rows)), str(sum(row["rank"] for row in rows))]
        require(figures == expected, f"{page.address} has the figures {figures}, not {expected}")
        points = [
            [cell.text for cell in x.select("th, td")] for x in page.document.select("tbody tr")
        ]
        by_name, by_tag = points[: len(rows)], points[len(rows) :]
        is_same = sorted(by_name) == sorted([row["name"], str(row["rank"])] for row in rows)
        has_same_ranks = [rank for _, rank in by_tag] == [rank for _, rank in by_name]
        require(is_same and has_same_ranks, f"the charts of {page.address} have other rows")
        self.counts["points of charts"] += len(points)

    async def _check_typo(self, path, query):
        typo = self._rng.choice(_TYPOS)
        page = await self._show(f"{path}?{urlencode(query | typo)}")
        export = await self._show(f"{path}/-/export.csv?{urlencode(query | typo)}")
        offers = page.document.select("tbody tr, tfoot, .ui-selection, [rel=next]")
        require(not offers, f"{page.address} ignores an invalid filter")
        status = 422 if page.status == 200 else page.status  # the frame rejects an outsider
        require(export.status == status, f"{export.address} is invalid, but gets {export.status}")
        if page.status == 200:
            require(page.errors.keys() >= typo.keys(), f"{page.address} does not show its error")
            self.counts["invalid filters"] += 1

    def _check_totals(self, page, rows):
        require(f"Rows: {len(rows)}" in page.texts(".ui-pager span"), f"{page.address} miscounts")
        columns = [*zip(*rows, strict=True)][_FIRST_TOTAL:]
        sums = [sum(map(Decimal, column)) for column in columns]
        totals = [Decimal(text) for text in page.texts("tfoot td") if text]
        require(totals == sums, f"{page.address} has the totals {totals} instead of {sums}")
        self.counts["totals"] += len(sums)

    async def _check_selection(self, report, org, query, page, keys):
        button = page.element("Mark")
        fields = fields_of(button.find_parent("form")) | {"_all": "1"}
        confirmation = await self._show(f"{button['formaction']}?{urlencode(fields, doseq=True)}")
        form = confirmation.document.select_one("form.ui-form")
        is_whole = form and sorted(fields_of(form)["_selected"]) == sorted(keys)
        require(is_whole, f'"all matches" of {page.address} are other rows: {confirmation.errors}')
        stored = [pair["right"] for pair in (await self._slots("stored"))[report.slot]]
        others = [row for row in stored if str(row[report.key]) not in keys]
        for row in self._rng.sample(others, min(3, len(others))):
            await self._post(form, [keys[0], str(row[report.key])], keys)
        await self._post(form, keys, keys)
        await self._hand_over(report, next(x for x in stored if str(x[report.key]) == keys[0]))
        await self._post(form, keys, report.keys(await self._slots("visible"), org, query))

    async def _post(self, form, keys, matching):
        response = await self._show(form["action"], fields_of(form) | {"_selected": keys})
        reached = json.loads(response.document.text) if response.status == 200 else []
        wanted = keys if set(keys) <= set(matching) else []
        require([*map(str, reached)] == wanted, f"{form['action']} reaches {reached}, not {wanted}")
        self.counts["accepted" if reached else "rejected"] += 1

    async def _hand_over(self, report, row):
        """Give a row another owner, and perhaps another tenant, which takes two transactions."""
        key = json.dumps({report.key: row[report.key], "org": row["org"]})
        item = (await self._twin.send("ann", "POST", f"/api/out/{report.slot}", key)).json
        item["owner"] = self._rng.choice(["bob", "dan"])
        if self._rng.random() < 0.5:
            item |= {"org": 3 - item["org"], "tag": None}
            self.counts["changes of tenant"] += 1
        response = await self._twin.send("ann", "POST", f"/api/in/{report.slot}", json.dumps(item))
        assert response.status == 200, response.body


def _rows_of(page):
    rows = page.document.select("tbody tr")
    return [[cell.text for cell in row.select("td:not(.ui-select)")] for row in rows]
