"""Work that others can delay holds up no other kind, and names are looked up once at a time."""

import re
import socket
import threading
from itertools import pairwise

import pytest
import trio
import trio.testing
from trio._core import _thread_cache

from somart.core.backends.sqlite.disk_writer import LocalDisk
from somart.core.base import limits
from somart.core.base.name_lookups import untrusted_addresses, use_lookup_threads
from somart.core.base.worker_threads import Work, in_thread
from somart.core.node.lifespan import app_lifespan, storage_of
from tests.support.paths import ROOT
from tests.support.programs import compile_text
from tests.support.waiting import wait_until

OWN_DISK_OR_PROCESS = {
    "asgi/application.py",
    "client.py",
    "core/backends/sqlite/disk_writer.py",
    "core/backends/sqlite/file_rewrite.py",
    "core/base/worker_threads.py",
    "core/http/routes/static_files.py",
    "core/rules/set_checks.py",
    "data_commands/bulk_import.py",
    "http_client/pool.py",
    "http_client/response_body.py",
    "standalone/backend.py",
}


class NameServer:
    """Replaces the system's resolver. A name in `.test` hangs until `recovered`, and then fails."""

    def __init__(self):
        self.queries = []
        self.recovered = threading.Event()

    def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        if flags & socket.AI_NUMERICHOST:
            raise socket.gaierror(socket.EAI_NONAME, "not an address")
        self.queries.append(host)
        if host.endswith(b".test"):
            self.recovered.wait(60)
            raise socket.gaierror(socket.EAI_AGAIN, "no response")
        return [(socket.AF_INET, type, 0, "", ("192.0.2.1", port))]


@pytest.fixture
def names(monkeypatch):
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    yield server
    server.recovered.set()


async def fails(host):
    with pytest.raises(socket.gaierror, match="no response"):
        await untrusted_addresses(host, 443)


def test_dead_name_servers_hold_up_only_untrusted_lookups(names):
    async def main():
        use_lookup_threads()
        async with trio.open_nursery() as deliveries:
            for number in range(limits.LOOKUP_THREADS + 10):
                deliveries.start_soon(fails, f"host{number}.test")
            await trio.testing.wait_all_tasks_blocked()
            with trio.fail_after(30):
                assert await trio.to_thread.run_sync(abs, -1) == 1
                assert await trio.socket.getaddrinfo("payments.example", 443)
                for kind in set(Work) - {Work.UNTRUSTED_LOOKUPS}:
                    assert await in_thread(kind, abs, -1) == 1
            names.recovered.set()

    trio.run(main)


def test_callers_share_a_lookup_even_if_the_first_gives_up(names):
    async def give_up(scope):
        with scope:
            await untrusted_addresses("hooks.test", 443)

    async def main():
        use_lookup_threads()
        async with trio.open_nursery() as deliveries:
            deliveries.start_soon(give_up, first := trio.CancelScope())
            await trio.testing.wait_all_tasks_blocked()
            for _ in range(100):
                deliveries.start_soon(fails, "hooks.test")
            await trio.testing.wait_all_tasks_blocked()
            first.cancel()
            await trio.testing.wait_all_tasks_blocked()
            names.recovered.set()

    trio.run(main)
    assert 1 <= len(names.queries) <= 2


def test_only_the_nodes_own_work_uses_the_default_threads():
    sources = (ROOT / "somart").rglob("*.py")
    users = [path for path in sources if re.search(r"to_thread\b", path.read_text("utf-8"))]
    assert {path.relative_to(ROOT / "somart").as_posix() for path in users} == OWN_DISK_OR_PROCESS


class RecordingCache(_thread_cache.ThreadCache):
    """trio's threads. Notes the virtual time of each use, and whether it had to start a thread."""

    def __init__(self):
        super().__init__()
        self.times, self.starts = [], []

    def start_thread_soon(self, *args):
        self.times.append(trio.current_time())
        self.starts.append(not self._idle_workers)
        super().start_thread_soon(*args)


def test_a_quiet_node_starts_no_thread_for_a_write_to_a_slow_disk(tmp_path, monkeypatch):
    cache, idle_seconds = RecordingCache(), _thread_cache.IDLE_TIMEOUT
    monkeypatch.setattr(_thread_cache, "THREAD_CACHE", cache)
    monkeypatch.setattr(_thread_cache, "IDLE_TIMEOUT", 60)  # no thread ends on a busy machine
    monkeypatch.setattr(LocalDisk, "_is_fast", lambda *_, **__: False)
    spec = compile_text("cell A { memory { a: Map<Int, Int> } on put() { a.set(1, 1) } }")
    clock = trio.testing.MockClock()

    async def main():
        async with app_lifespan(spec, storage_of(spec, tmp_path), timers=True) as app:
            for _ in range(2 * idle_seconds):
                clock.jump(1)
                await trio.testing.wait_all_tasks_blocked()
                wait_until(lambda: cache._idle_workers, "a thread is idle")
            cache.starts.clear()
            await app.invoke("A", "put", [])
            assert cache.starts == [False]

    trio.run(main, clock=clock)
    assert max(later - earlier for earlier, later in pairwise(cache.times)) < idle_seconds
