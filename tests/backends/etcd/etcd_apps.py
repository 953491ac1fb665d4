"""Programs on the etcd engine, several nodes of them in one process."""

from __future__ import annotations

import io
import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from inspect import iscoroutinefunction
from pathlib import Path
from typing import Any

import trio

from somart import App, Cell, ProgramSpec
from somart.cell_tests.runner import _TestRunner
from somart.cluster.engine import ClusterEngine
from somart.core.base.editions import LATEST
from somart.core.node.etcd_options import EtcdOptions, parse_endpoint
from somart.etcd.engine import EtcdBackend
from somart.etcd.transaction_order import EtcdTimeouts
from tests.support.engine_shells import Bystander
from tests.support.programs import compile_text
from tests.support.waiting import until

_prefixes = itertools.count(1)

BANK = """
cell Bank {
    memory {
        accounts: Map<String, Int> [persistent, consistent]
        history: List<String> [persistent]
        brief: Map<String, Int> [ttl(300)]
        seen: Map<String, Int> [persistent, local]
    }
    state case { initial: open  open -> closed  open -> lost }
    scale { replicas: 3  consistency: strong }

    on put(name: String, amount: Int) { accounts.set(name, amount) }
    on get(name: String) { accounts.get(name) ?? 0 }
    on add(name: String, amount: Int) {
        accounts.set(name, (accounts.get(name) ?? 0) + amount)
        seen.set(name, (seen.get(name) ?? 0) + 1)
        accounts.get(name)
    }
    on move(from: String, to: String, amount: Int) {
        require (accounts.get(from) ?? 0) >= amount else "not enough"
        accounts.set(from, (accounts.get(from) ?? 0) - amount)
        accounts.set(to, (accounts.get(to) ?? 0) + amount)
    }
    on open_if_fewer(name: String, most: Int) {
        if accounts.len < most { accounts.set(name, 1) }
        accounts.len
    }
    on total() { accounts.values |> reduce(0, p => p.acc + p.val) }
    on names() { accounts.keys }
    on remove(name: String) { accounts.delete(name) }
    on note(text: String) { history.append(text) }
    on notes() { history.list }
    on finish(id: String, to: String) { transition(id, to) }
    on state_of(id: String) { get_status(id) }
    on fill(count: Int) { for i in range(0, count) { accounts.set("k{i}", i) } }
    on wide(text: String) { history.append(text) }
    on shortly(name: String) { brief.set(name, 1) }
    on short_ones() { brief.len }
    on number() { next_id() }
    on visits(name: String) { seen.get(name) ?? 0 }
}
"""


def program(path: Path, edition: str | None = LATEST) -> ProgramSpec:
    """A compiled program, in memory."""
    return compile_text(path.read_text(encoding="utf-8"), path=path.name, edition=edition)


def bank(folder: Path) -> ProgramSpec:
    """The program of most tests."""
    file = folder / "bank.cell"
    file.write_text(BANK, encoding="utf-8")
    return program(file)


def fresh_prefix() -> str:
    """A place in etcd that no other test uses."""
    return f"/soma/test-{next(_prefixes)}/"


def run(
    test: Callable[[], Awaitable[None]], seconds: float = 60, clock: trio.abc.Clock | None = None
) -> None:
    """Runs a test under trio, bounded in time."""

    async def bounded() -> None:
        with trio.fail_after(seconds):
            await test()

    trio.run(bounded, clock=clock)


@dataclass
class EtcdApp:
    app: App
    etcd: EtcdBackend
    scope: trio.CancelScope
    notes: list[str]
    killed: bool = False

    def stop(self) -> None:
        """Simulate a clean exit: nothing more is sent, except to revoke the lease."""
        self.scope.cancel()

    def kill(self) -> None:
        """Simulate a kill: the lease expires by itself."""
        self.killed = True
        self.etcd.session.lost(self.etcd.session.lease)
        self.scope.cancel()


@asynccontextmanager
async def nodes(
    spec: ProgramSpec,
    endpoints: tuple[str, ...],
    number: int = 1,
    prefix: str | None = None,
    times: EtcdTimeouts | None = None,
    folder: Path | None = None,
    rotate: bool = False,
    first: int = 0,
    access: EtcdOptions | None = None,
    wait: bool = True,
) -> AsyncIterator[list[EtcdApp]]:
    """Some nodes of a program, named by numbers from `first` on; with `wait`, once they have loaded
    what etcd has; with `rotate` they begin with different members, with the files and the user of
    `access`."""
    listed = tuple(parse_endpoint(one) for one in endpoints)
    place = prefix or fresh_prefix()
    found: list[EtcdApp] = []
    async with trio.open_nursery() as nursery:
        for index in range(first, first + number):
            notes: list[str] = []
            by = index % len(listed) if rotate else 0
            turned = listed[by:] + listed[:by]
            options = replace(access or EtcdOptions(), endpoints=turned, prefix=place)
            data = None if folder is None else folder / f"data{index}"
            etcd = EtcdBackend(spec, f"n{index}", options, notes.append, times)
            engine = ClusterEngine(spec, f"n{index}", data, host=Bystander(), coordinator=etcd)
            app = App(spec, engine)
            scope = await nursery.start(_run, etcd)
            found.append(EtcdApp(app, etcd, scope, notes))
        if wait:
            for node in found:
                with trio.fail_after(60):
                    await until(lambda node=node: not node.etcd.unready())
        try:
            yield found
        finally:
            nursery.cancel_scope.cancel()
            for node in found:
                node.app.close()


async def _run(etcd: EtcdBackend, task_status: trio.TaskStatus[trio.CancelScope]) -> None:
    with trio.CancelScope() as scope:
        task_status.started(scope)
        await etcd.run()


class NodesRunner(_TestRunner):
    """Runs test cells on nodes that run: each check on the next one."""

    def __init__(self, apps: Sequence[App], out: io.StringIO) -> None:
        super().__init__(apps[0], out, out, random.Random(1))
        self._apps = apps

    def _call(self, cell: Cell, method: str, *args: Any) -> Any:
        app = self._apps[len(self.outcomes) % len(self._apps)]
        own = next(each for each in app.tests if type(each) is type(cell))
        body = getattr(own, method)
        return trio.from_thread.run(app.run, own, iscoroutinefunction(body), body, args)
