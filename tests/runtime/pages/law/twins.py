"""A node or a cluster in the test's process, with a cookie jar for each user, on any store."""

import json
import re
from contextlib import asynccontextmanager
from datetime import date
from itertools import cycle
from pathlib import Path
from random import Random
from typing import NamedTuple
from unittest.mock import patch
from uuid import UUID

import trio

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.http.access.idempotency import IdempotencyStore
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.node.database_url import DatabaseUrl
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.core.schema.deploy import Deploy
from somart.core.std.numbers import randomness
from somart.core.txn.outbox.job_outbox import decode_job
from somart.postgres.database_node import DatabaseSettings, store_of
from tests.backends.stores.embedded_cluster import embedded_nodes
from tests.runtime.auth.served_programs import Answer
from tests.support.exchanges import respond, whole_body

_SECRET = "only-for-the-law-of-pages-0123456789"
_ENVIRONMENT = {"SESSION_SECRET": _SECRET, "PAY_WEBHOOK_SECRET": f"whsec_{_SECRET}"}
_JSON = {"content-type": "application/json"}
_TIME = re.compile(r"(\d{4}-\d\d-\d\d)T[\d:.]+Z")
_RECENT_DAYS = 365
_COOKIE_PATH = re.compile(r"; Path=([^;]*)")


class ThreeNodes(NamedTuple):
    """A cluster, whose first `serving` nodes take the requests in turn."""

    folder: Path
    serving: int


class Twin:
    """`place` is a data directory, the URL of a database, `ThreeNodes`, or None for memory."""

    def __init__(self, spec, place):
        self._spec, self._place = spec, place
        self._sites = self._app = None
        self._cookies = {}
        self._chance = Random()

    def running(self):
        return self._cluster() if isinstance(self._place, ThreeNodes) else self._single_node()

    def _opened_site(self, app, answers=None):
        credentials = credentials_of(self._spec, None, _SECRET.encode(), _ENVIRONMENT)
        options, log = SiteOptions(credentials=credentials), ServerLog(requests=False)
        site = Site(app, served_cell(self._spec), options, log, idempotency_store=answers)
        site.open()
        return site

    @asynccontextmanager
    async def _cluster(self):
        async with embedded_nodes(self._spec, self._place.folder, 3) as nodes:
            self._app = nodes[0].app
            self._sites = cycle([self._opened_site(x.app) for x in nodes[: self._place.serving]])
            yield

    @asynccontextmanager
    async def _single_node(self):
        spec, is_remote = self._spec, isinstance(self._place, str)
        if is_remote:
            settings = DatabaseSettings(DatabaseUrl.of(self._place), None, None, 1 << 24)
            engine = store_of(spec, settings)
        else:
            engine = StandaloneEngine(self._place)
        answers = IdempotencyStore(spec, engine)
        with App(spec, engine) as self._app:
            self._sites = cycle([self._opened_site(self._app, answers)])
            if not is_remote:
                yield
                return
            async with engine.running(self._app.events), trio.open_nursery() as nursery:
                await Deploy(self._app, lambda _line: None).prepare()
                nursery.start_soon(engine.maintain)
                yield
                nursery.cancel_scope.cancel()

    async def send(self, user, method, address, body="", headers=_JSON):
        jar = self._cookies.setdefault(user, {})
        cookie = "; ".join(pair for (_, path), pair in jar.items() if _is_sent(pair, path, address))
        named = {"host": "localhost", "origin": "http://localhost", "cookie": cookie, **headers}
        raw = {name.encode(): value.encode() for name, value in named.items() if value}
        request = Request(method, address, raw, body.encode())
        response = await respond(next(self._sites), request, False, "127.0.0.1")
        found = {name.lower(): value for name, value in response.headers}
        if "set-cookie" in found:
            pair = found["set-cookie"].partition(";")[0]
            path = _COOKIE_PATH.search(found["set-cookie"])
            jar[pair.partition("=")[0], path[1].removesuffix("/") if path else ""] = pair
        return Answer(response.status, found, (await whole_body(response)).decode())

    async def change(self, chance, *request):
        """Send a request whose UUIDs depend only on `chance`, so that twins draw the same."""
        self._chance.seed(chance)
        with patch.object(
            randomness, "uuid4", lambda: UUID(int=self._chance.getrandbits(128), version=4)
        ):
            return await self.send(*request)

    async def state(self, user):
        """Return all rows and jobs, and who is logged in as `user`, without the clock's times."""
        stored = await self.send(user, "GET", "/law/stored")
        assert stored.status == 200, stored.body
        reader = self._app.engine.hints()
        rows = (row for outbox in self._app.outboxes.values() for _, row in reader.scan(outbox))
        jobs = sorted(f"{job.handler}{job.args}" for job in (decode_job(x.value) for x in rows))
        return json.loads(_TIME.sub(_unless_recent, stored.body)) | {"jobs": jobs}


def _is_sent(pair, path, address):
    return bool(pair.partition("=")[2]) and f"{address.partition('?')[0]}/".startswith(f"{path}/")


def _unless_recent(time):
    is_recent = abs((date.fromisoformat(time[1]) - date.today()).days) < _RECENT_DAYS
    return "recent" if is_recent else time[0]
