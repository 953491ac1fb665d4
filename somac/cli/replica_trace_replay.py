"""Replays a multi-replica trace on running programs, for the tests of `verify --emit-tests`.

Each replica is a separate app, and the runtime's cluster code is not involved. The trace determines
which writes reach a replica and when. Conflicts are resolved by
`somart.core.protocols.conflict_resolution`, as in a real cluster.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

lazy import trio

lazy from somart.core.executor.app import App
lazy from somart.core.model.slot_properties import SlotRules
lazy from somart.core.protocols.conflict_resolution import (
    BEGINNING,
    HlcTimestamp,
    LwwRegister,
    deliverable,
    latest,
    tick,
)
lazy from somart.core.storage.rows import TableEntry
lazy from somart.core.txn.program import ProgramSpec

from .trace_replay import Steps, app_under_test, compiled, find_machine, take

Happening = Sequence[Any]  # the event's kind, its replica (from 1) and its arguments
DOWN = "(down)"


def settle(
    program: Path | ProgramSpec,
    machine: str,
    entity: str,
    replicas: int,
    stem: Steps,
    story: Sequence[Happening],
    causal: bool = False,
) -> list[list[str]]:
    """Return each replica's state of `entity` after `stem` and after each event of `story`.

    The events are:

    * `("acknowledges", replica, target, clock, takers)`: the replica moves the entity to `target`
      as `walk` does, with its clock at `clock` milliseconds.
    * `("receives", replica, write)`: the replica receives that acknowledged write, numbered from 1.
    * `("crashes", replica)` and `("rejoins", replica)`: it stops, or restarts with its data.

    Other events, such as a partition or a client read, have no effect. Raises SomaError if a
    replica rejects a step. Raises ValueError if the program cannot be loaded or has no such state
    machine, or if causal delivery would delay a write.
    """

    spec = compiled(program)
    with ExitStack() as stack:
        apps = [stack.enter_context(app_under_test(spec)) for _ in range(replicas)]
        nodes = [
            _ReplayReplica(app, machine, entity, number + 1) for number, app in enumerate(apps)
        ]
        for node in nodes:
            for _, target, takers in stem:
                node.take(target, takers)
        shown = [[node.shown for node in nodes]]
        writes: list[_ReplicatedWrite] = []
        for kind, at, *more in story:
            node = nodes[at - 1]
            if kind == "acknowledges":
                writes.append(node.acknowledge(*more))
            elif kind == "receives":
                node.hear(writes[more[0] - 1], causal)
            elif kind in ("crashes", "rejoins"):
                node.up = kind == "rejoins"
            shown.append([node.shown for node in nodes])
    return shown


class _ReplicatedWrite:
    """An acknowledged write in transit, with the version vector of its origin replica."""

    def __init__(self, node: str, register: LwwRegister[str], seen: dict[str, int]) -> None:
        self.node = node
        self.register = register
        self.seen = seen


class _ReplayReplica:
    def __init__(self, app: App, machine: str, entity: str, number: int) -> None:
        self.app = app
        self.entity = entity
        self.name = str(number)
        self.cell, self.machine = find_machine(app, machine)
        self.stamp: HlcTimestamp = BEGINNING
        self.delivered: dict[str, int] = {}
        self.up = True

    @property
    def status(self) -> str:
        with self.app.transaction():
            return self.machine.status(self.entity)

    @property
    def shown(self) -> str:
        return self.status if self.up else DOWN

    def take(self, target: str, takers: Any) -> None:
        """Move the entity to `target` in a separate transaction."""
        step = partial(take, self.app, self.cell, self.machine, self.entity, target, takers)
        trio.run(self.app.run, self.cell, True, step)

    def acknowledge(self, target: str, clock: int, takers: Any) -> _ReplicatedWrite:
        self.take(target, takers)
        self.stamp = tick(self.stamp, clock, self.name)
        self.delivered[self.name] = self.delivered.get(self.name, 0) + 1
        return _ReplicatedWrite(
            self.name, LwwRegister(self.status, self.stamp), dict(self.delivered)
        )

    def hear(self, write: _ReplicatedWrite, causal: bool) -> None:
        if causal and not deliverable(self.delivered, write.node, write.seen):
            raise ValueError(f"replica {self.name} received a write from {write.node} too early")
        self.delivered[write.node] = self.delivered.get(write.node, 0) + 1
        winner = latest(LwwRegister(self.status, self.stamp), write.register)
        if winner is write.register:
            self._put(winner.value)
            self.stamp = winner.stamp

    def _put(self, state: str) -> None:
        """Store a replicated state directly, without requiring a transition to it."""
        name = f"{self.cell.soma_path}.#machine.{self.machine.decl.name}"
        with self.app.transaction() as transaction:
            table = self.app.engine.table(name, SlotRules(persistent=self.app.persistent))
            transaction.write(table, self.entity, TableEntry(state))
