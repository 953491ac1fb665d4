"""A node in the test's process, with a cookie jar for each user, on any store."""

import json
import re
from contextlib import asynccontextmanager
from datetime import date
from random import Random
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
from tests.runtime.auth.served_programs import Answer
from tests.support.exchanges import respond, whole_body

_SECRET = "only-for-the-law-of-pages-0123456789"
_ENVIRONMENT = {"SESSION_SECRET": _SECRET, "PAY_WEBHOOK_SECRET": f"whsec_{_SECRET}"}
_JSON = {"content-type": "application/json"}
_TIME = re.compile(r"(\d{4}-\d\d-\d\d)T[\d:.]+Z")
_RECENT_DAYS = 365


class Twin:
    """`place` is a data directory, the URL of a database, or None for memory."""

    def __init__(self, spec, place):
        self._spec, self._place = spec, place
        self._site = self._app = None
        self._cookies = {}
        self._chance = Random()

    @asynccontextmanager
    async def running(self):
        spec, is_remote = self._spec, isinstance(self._place, str)
        if is_remote:
            settings = DatabaseSettings(DatabaseUrl.of(self._place), None, None, 1 << 24)
            engine = store_of(spec, settings)
        else:
            engine = StandaloneEngine(self._place)
        answers = IdempotencyStore(spec, engine)
        credentials = credentials_of(spec, None, _SECRET.encode(), _ENVIRONMENT)
        with App(spec, engine) as self._app:
            options, log = SiteOptions(credentials=credentials), ServerLog(requests=False)
            self._site = Site(self._app, served_cell(spec), options, log, idempotency_store=answers)
            self._site.open()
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
        cookie = "; ".join(f"{name}={value}" for name, value in jar.items() if value)
        named = {"host": "localhost", "origin": "http://localhost", "cookie": cookie, **headers}
        raw = {name.encode(): value.encode() for name, value in named.items() if value}
        request = Request(method, address, raw, body.encode())
        response = await respond(self._site, request, False, "127.0.0.1")
        found = {name.lower(): value for name, value in response.headers}
        if "set-cookie" in found:
            name, _, value = found["set-cookie"].partition(";")[0].partition("=")
            jar[name] = value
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


def _unless_recent(time):
    is_recent = abs((date.fromisoformat(time[1]) - date.today()).days) < _RECENT_DAYS
    return "recent" if is_recent else time[0]
