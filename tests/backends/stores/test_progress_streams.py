"""Progress streams on every backend: order, replay, retries, limits and merged replicas."""

import json
from contextlib import contextmanager
from pathlib import Path

import pytest
import trio

from somart import App, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.context.job_context import ATTEMPT, Attempt
from somart.core.errors import UNKNOWN
from somart.core.http.servers.progress_follower import ProgressFollower
from somart.core.txn.outbox.progress_log import Source, stream_id
from tests.backends.stores.engine_hosts import run, standalone
from tests.support.programs import compile_file


@pytest.fixture(scope="module")
def spec():
    return compile_file(Path(__file__).with_name("streams.cell"))


class Client:
    """Follows the stream "s" on one node. A gap appears in `values` as "gap"."""

    def __init__(self, app, seen=""):
        self._follower = ProgressFollower(app, "Shop", "s", seen)
        self.events, self.values, self.ids = [], [], []

    async def read(self, count):
        """Wait for at least `count` further values and return them."""
        before = len(self.values)
        with self._follower.following():
            while len(self.values) < before + count:
                self._parse(await self._follower.next(3600))
        return self.values[before:]

    def _parse(self, frames):
        for frame in frames.decode().split("\n\n")[:-1]:
            fields = dict(line.split(": ", 1) for line in frame.split("\n"))
            if fields["event"] == "gap":
                self.values.append("gap")
                continue
            self.events.append(json.loads(fields["data"]))
            self.values.append(self.events[-1]["value"])
            self.ids.append(fields["id"])


@contextmanager
def attempt_of(number):
    attempt = Attempt("job", number, 3600)
    token = ATTEMPT.set(attempt)
    with attempt.scope:
        yield attempt
    ATTEMPT.reset(token)


@pytest.mark.slow
def test_any_node_follows_replays_and_resumes(host, spec):
    async def test(call):
        await call.at(0, "note", "other", "unseen")
        live = Client(call.apps[-1])
        with attempt_of(1) as attempt:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(call.at, 0, "forever", "s")
                assert await live.read(1) == ["begun"]
                attempt.scope.cancel()
        with attempt_of(2):
            await call.at(0, "count", "s", 300)
        await call.at(-1, "undone", "s")
        rest = [*range(300), "kept"]
        assert await live.read(301) == rest
        origins = [(event["job"], event["attempt"]) for event in live.events]
        assert origins == [("job", 1), *[("job", 2)] * 300, (None, None)]
        for app in call.apps:
            assert await Client(app).read(302) == ["begun", *rest]
            assert await Client(app, live.ids[100]).read(201) == rest[100:]

    run(host, spec, test)


def test_a_stream_keeps_its_newest_events_and_reports_the_gap(spec, monkeypatch):
    monkeypatch.setattr(limits, "PROGRESS_EVENTS", 3)

    async def test(call):
        early = Client(call.apps[0])
        await call("count", "s", 2)
        assert await early.read(2) == [0, 1]
        await call("count", "s", 3)
        assert await early.read(3) == [0, 1, 2]
        assert await Client(call.apps[0], early.ids[0]).read(4) == ["gap", 0, 1, 2]
        assert await Client(call.apps[0], "no id").read(4) == ["gap", 0, 1, 2]
        with pytest.raises(SomaError, match=r"65538 bytes as JSON.*publish it in parts"):
            await call("note", "s", "x" * limits.PROGRESS_VALUE_BYTES)

    run(standalone, spec, test)


def test_events_expire_and_an_old_id_misses_no_new_event(spec):
    now = [10**12]

    async def test():
        with App(spec, StandaloneEngine(None, clock=lambda: now[0])) as app:
            early = Client(app)
            await app.invoke("Shop", "count", ["s", 3])
            await early.read(3)
            now[0] += limits.PROGRESS_MS + 1
            await app.invoke("Shop", "note", ["s", "new"])
            assert await Client(app).read(1) == await early.read(1) == ["new"]

    trio.run(test)


def test_a_batch_whose_outcome_was_unknown_is_stored_once(spec, monkeypatch):
    monkeypatch.setattr(limits, "PROGRESS_RETRY_SECONDS", 0)

    async def test(call):
        streams, batches = call.apps[0].progress, []
        commit = streams._commit

        async def unsure(source, stream, values, stored):
            await commit(source, stream, values, stored)
            batches.append(values)
            if len(batches) % 2:
                raise SomaError("the outcome is unknown", UNKNOWN)

        monkeypatch.setattr(streams, "_commit", unsure)
        await call("count", "s", 100)
        assert await Client(call.apps[0]).read(100) == list(range(100))
        assert len(batches) < 100

    run(standalone, spec, test)


def test_progress_that_cannot_be_stored_is_logged(spec, monkeypatch, capsys):
    monkeypatch.setattr(limits, "PROGRESS_FLUSH_SECONDS", 0.01)

    async def fail(*_):
        raise SomaError("the disk is full")

    async def test(call):
        monkeypatch.setattr(call.apps[0].progress, "_commit", fail)
        await call("count", "s", 5)

    run(standalone, spec, test)
    assert "[progress] 5 events may be lost: the disk is full" in capsys.readouterr().err


def test_a_stop_ends_the_attempt_at_its_next_progress(spec):
    async def test(call):
        with attempt_of(1) as attempt:
            attempt.stop_requested = True
            await call("forever", "s")
        assert attempt.scope.cancelled_caught

    run(standalone, spec, test)


def test_attempt_numbers_increase_and_superseded_attempts_cannot_publish(spec):
    async def test(call):
        app = call.apps[0]
        first, reset = Source("a", "job", 1), Source("b", "job", 1)
        for source, stored in [(first, 0), (reset, 0), (first, 1), (reset, 1)]:
            await app.progress._commit(source, (app.Shop, stream_id("s")), [str(stored)], stored)
        client = Client(app)
        assert await client.read(3) == [0, 0, 1]
        assert [event["attempt"] for event in client.events] == [1, 2, 2]

    run(standalone, spec, test)


def test_merged_replicas_lose_and_reorder_nothing_when_rows_arrive_late(spec):
    async def test():
        with App(spec) as here, App(spec) as there:
            here.node, there.node = "here", "there"
            table = here.progress._log(here.Shop).table
            await there.invoke("Shop", "count", ["s", 3])
            rows = there.engine.hints().scan(there.progress._log(there.Shop).table)

            def replicate(arriving):
                with here.transaction() as transaction:
                    for key, entry in arriving:
                        transaction.write(table, key, entry)

            client = Client(here)
            await here.invoke("Shop", "note", ["s", "local"])
            assert await client.read(1) == ["local"]
            replicate([rows[0], *rows[2:]])
            assert await client.read(1) == [0]
            replicate([rows[1]])
            assert await Client(here, client.ids[-1]).read(2) == [1, 2]

    trio.run(test)
