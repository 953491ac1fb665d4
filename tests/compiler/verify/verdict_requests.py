"""Generates orders that wait for a request, and compares "if clients call" with real requests.

An id enters in a body or a path. The approval needs it, and sometimes a stored detail, in a path,
header, cookie or query, which cannot carry every value. Requests are parsed and routed from bytes.
"""

import json
from functools import partial
from io import StringIO
from random import Random
from urllib.parse import quote

from somac.verify.model_checker.results.report import verdict_of
from somart.core.http.messages.limits import DEFAULT_LIMITS
from somart.core.http.messages.request_parser import RequestParser
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.compiler.verify.verdict_programs import Sample, mostly
from tests.compiler.verify.verdict_trial import Deployment, Trial
from tests.support.exchanges import respond

IDS = ("", " ", "7", "o1", "all", "a.csv", "a-b", "a/b", "/", "..", "%41", "a;b", '"', " a", "é\n")
IDS += ("static", "__soma")
_CONSTRAINTS = ("[min_length(1)]", '[pattern("^[0-9]+$")]', '[pattern("^[a-z0-9]+$")]')
_ENTITIES = ("name", "trim(name)", '"o{name}"', '"{name}.csv"', '"{next_id()}"')
_RIVALS = (
    'on approve_all() [POST "/approvals/all"] { 1 }',
    'on list_all() [GET "/approvals/all"] { 1 }',
    'on seventh() [POST "/approvals/7"] { 1 }',
    'on export(name: String) [POST "/approvals/{name}.csv"] { 1 }',
)
# The parameters and the path of the approval, and the target and the header of its request.
_APPROVALS = (
    ("id: String", "/{id}", "/ID", ""),
    ("id: String", "/{id}/yes", "/ID/yes", ""),
    ("id: String", "/{...id}", "/ID", ""),
    ("id: String, by: String", "/{by}-{id}", "/x-ID", ""),
    ("id: String, by: String", "/{id}-{by}", "/ID-x", ""),
    ("id: String [header]", "", "", "Id: ID\r\n"),
    ("id: String [cookie]", "", "", "Cookie: id=ID\r\n"),
    ("id: String [query]", "", "?id=ID", ""),
)
# The type of a detail, its default in an approval, and its values.
_DETAILS = (
    ("Kind", "", ("all", "a-b", "a;b", "plain")),
    ("Bool", "", (True, False)),
    ("Decimal", "", (-1, 7)),
    ("Int?", "", (None, 7)),
    ("Int?", " = 5", (None, 7)),
    ("String?", ' = "x"', ("", "plain", None)),
)
_KIND = 'cell type Kind { variants { A = "all", B = "a-b", C = "a;b", D = "plain" } }\n'
_WITH_DETAIL = (
    ("", "/{detail}/{id}", "/DETAIL/ID", ""),
    ("", "/{id}-{detail}", "/ID-DETAIL", ""),
    ("[query]", "/{id}", "/ID?NAME=DETAIL", ""),
    ("[header]", "/{id}", "/ID", "NAME: DETAIL\r\n"),
    ("[cookie]", "/{id}", "/ID", "Cookie: NAME=DETAIL\r\n"),
)


def generate_with_requests(seed):
    rng, sample = Random(f"requests {seed}"), Sample(ids=list(IDS))
    begin, approve = rng.choice([_machine, _workflow])(sample)
    if seed % 3 == 2:
        return _with_details(rng, sample, begin, approve)
    if rng.random() < 0.2:
        sample.code.append(f"on begin(id: String) {{ {begin} }}")
        begin = "later begin(id)"
    name = f"name: String {rng.choice(['', *_CONSTRAINTS])}"
    path, body = mostly(rng, ("", "name"), ("/{name}", ""))
    start = f"let id = {mostly(rng, *_ENTITIES)}\n {begin}\n id"
    sample.code.append(f'on buy({name}) [POST "/orders{path}"] {{ {start} }}')
    sample.requests["buy"] = "/orders" + ("/ID" if path else ""), "", body
    params, path, target, header = rng.choice((_APPROVALS[0], *_APPROVALS))
    prefix = "" if path == "/{id}/yes" and body and rng.random() < 0.7 else "/approvals"
    sample.code.append(f'on approve({params}) [POST "{prefix}{path}"] {{ {approve} }}')
    sample.requests["approve"] = f"{prefix}{target}", header, ""
    sample.code.append(rng.choice(["", *_RIVALS]) if path in ("/{id}", "/{...id}") else "")
    return sample


def _with_details(rng, sample, begin, approve):
    declared, default, sample.details = rng.choice(_DETAILS)
    choices = _WITH_DETAIL[2:] if declared.endswith("?") else _WITH_DETAIL
    source, path, target, header = rng.choice(choices)
    sample.types += f"{_KIND}cell type Order {{ detail: {declared} }}\n"
    sample.slots.append("orders: Map<String, Order> [persistent]")
    start = (
        f'require !orders.has(id) else 409 "taken"\n orders.set(id, {{ detail }})\n {begin}\n id'
    )
    params = f"id: String [min_length(1)], detail: {declared}"
    sample.code.append(f'on buy({params}) [POST "/orders"] {{ {start} }}')
    check = 'if orders.has(id) { require orders[id]?.detail == detail else 409 "other" }'
    head = f'on approve(id: String, detail: {declared} {source}{default}) [POST "/approvals{path}"]'
    sample.code.append(f"{head} {{ {check}\n {approve} }}")
    rival = 'on other(id: String) [POST "/approvals/all/{id}"] { 1 }'
    sample.code.append(rival if rng.random() < 0.7 else "")
    sample.requests = {"buy": ("/orders", "", "id"), "approve": (f"/approvals{target}", header, "")}
    return sample


def _machine(sample):
    sample.slots.append("notes: Map<String, Int> [persistent]")
    sample.code.append("state order { new -> waiting -> paying -> done  paying -> failed }")
    sample.code.append('after 1min in paying { transition(_id, "done") }')
    return 'transition(id, "waiting")', 'transition(id, "paying")'


def _workflow(sample):
    sample.slots.append("approvals: Map<String, Bool> [persistent]")
    sample.code.append("workflow order(id: String) { step waiting: until approvals.has(id) }")
    sample.is_workflow = True
    return "order(id)", "approvals.set(id, true)"


def _spellings(request, entity, detail):
    """Yield the bytes of a request with its values as they are and percent-encoded."""
    target, header, field = request
    body = field and json.dumps({field: entity} | ({"detail": detail} if field == "id" else {}))
    word = detail if type(detail) is str else json.dumps(detail)
    for spell in (partial(quote, safe=""), str):
        head = f"POST {target} HTTP/1.1\r\nHost: localhost\r\n{header}"
        head = head.replace("NAME", "unknown" if detail is None else "detail")
        head = head.replace("DETAIL", spell(word)).replace("ID", spell(entity))
        head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        yield f"{head}\r\n{body}".encode()


class RequestTrial(Trial):
    """Every order must get its approval, unless the verdict states that it assumes otherwise."""

    def __init__(self, seed, generator=generate_with_requests):
        super().__init__(seed, generator)

    async def _random_run(self):
        verdict = verdict_of(self._eventually)
        assumed = dict(self._eventually.remarks).get("assumes")
        self.counts[f"requests {verdict}{' with an assumption' if assumed else ''}"] += 1
        waiting = await self._orders_left_waiting()
        if assumed:
            is_only_empty = "an empty String" in assumed
            waiting = [entity for entity in waiting if entity and is_only_empty]
        if verdict == "proved" and waiting:
            self.contradictions.append(f"eventually is proved, but no request approves {waiting}")

    async def _orders_left_waiting(self):
        await (nodes := Deployment()).start(self._spec)
        requests, log = self.sample.requests, ServerLog(requests=False, stream=StringIO())
        site = Site(nodes.apps[0], self._spec.cells[0], SiteOptions(), log)
        site.open()
        wanted = [(f"o{at}", x) for at, x in enumerate(self.sample.details)]
        orders = {
            json.loads(body)["result"]: detail
            for name, detail in wanted or [(name, None) for name in IDS]
            for body in await _send(site, requests["buy"], name, detail)
        }
        assert orders, self.sample.text()
        await nodes.settle()
        for order in orders:
            assert await nodes.status(order) == "waiting", (order, self.sample.text())
        for order, detail in orders.items():
            await _send(site, requests["approve"], order, detail)
        await nodes.settle()
        return [order for order in orders if await nodes.status(order) == "waiting"]


async def _send(site, request, entity, detail):
    """Send a request in each of its spellings, and return the bodies of the 200 responses."""
    bodies = []
    for data in dict.fromkeys(_spellings(request, entity, detail)):
        (parser := RequestParser(DEFAULT_LIMITS)).feed(data)
        for parsed in parser.requests:
            response = await respond(site, parsed, local=True)
            bodies += [response.body] if response.status == 200 else []
    return bodies
