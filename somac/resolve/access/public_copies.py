"""Finds the values of protected slots that may flow to a public slot, event or job.

    notes.set(id, note)
    publish("edited", note) [public]        copies `notes` to a public event

A value counts if it is read from such a slot, or also stored in one. Counts, hashes and the
outcomes of tests do not. Each entry has its own graph, so a shared helper mixes no two routes.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program
from ..annotations.access_control import PUBLIC, access_of
from ..annotations.routes import START_HOOKS, is_server_hook
from ..code.bodies import Body
from ..code.effects import Operation, effects_of
from ..code.jobs import is_unique, job_calls
from ..data_flow.value_flow import INDIRECT, ValueFlow
from .audiences import audience_of, named_slot
from .policies import restricting
from .rights import client_handlers, rights_of

EVENT, JOB = "a public event", "a public job"


class PublicCopy(NamedTuple):
    """A route or timer whose `node` may put a value of `source` into `target`."""

    entry: Body
    source: n.Slot
    target: n.Slot | str
    node: n.Node


def public_copies(program: Program) -> Iterator[PublicCopy]:
    effects, clients = effects_of(program), {id(body.root) for body in client_handlers(program)}
    for entry in (body for body in effects.graph.bodies if body.is_entry):
        is_hook = entry.handler is None or is_server_hook(program, entry.handler)
        if not (is_hook or entry.name in START_HOOKS or id(entry.root) in clients):
            continue
        for use in effects.in_bodies(_reached(program, entry)):
            if target := _public_target(program, entry, use):
                for source in _flow_of(program, entry).slots_in(use):
                    yield PublicCopy(entry, source, target, use.node)


def slots_in_value(program: Program, entry: Body, value: n.Node) -> set[int]:
    """Return the ids of the protected slots from which an expression may have read its value."""
    return {id(slot) for slot in _flow_of(program, entry).slots_read([id(value)])}


def _reached(program: Program, entry: Body) -> list[Body]:
    return effects_of(program).graph.reachable([entry], rights_of(program).successors)


def _public_target(program: Program, entry: Body, use: Operation) -> n.Slot | str | None:
    """Return where an operation puts its arguments, if no policy hides them there."""
    if use.slot and use.name in ("set", "append"):
        slot = use.slot[1]
        return None if restricting(program, slot) or program.is_generated(slot.name) else slot
    audiences = audience_of(use.node)
    if use.effects & Effect.ENQUEUE and not audiences:
        # The job of an anonymous caller is public, and a client finds it by its `unique` key.
        guard = access_of(entry.handler) if entry.handler else None
        needs_user = entry.handler is None or (guard and (guard.user or guard.roles))
        return JOB if is_unique(use.node) and not needs_user else None
    if audiences and all(_is_public(program, use.body, audience) for audience in audiences):
        return JOB if use.effects & Effect.ENQUEUE else EVENT
    return None


def _is_public(program: Program, body: Body, audience: n.Audience) -> bool:
    row = named_slot(program, body, audience) if audience.kind == "row" else None
    return audience.kind == PUBLIC or (row is not None and not restricting(program, row[1]))


@per_program
def _flows(program: Program) -> dict[int, _EntryFlow]:
    return {}


def _flow_of(program: Program, entry: Body) -> _EntryFlow:
    flows = _flows(program)
    if id(entry.root) not in flows:
        flows[id(entry.root)] = _EntryFlow(program, _reached(program, entry))
    return flows[id(entry.root)]


class _EntryFlow(ValueFlow):
    """The flow in the code that one entry reaches."""

    def __init__(self, program: Program, bodies: list[Body]) -> None:
        super().__init__(program)
        self._add_code(bodies)
        self._reads: list[tuple[n.Slot, Operation]] = []
        self._writes: list[tuple[n.Slot, Operation]] = []
        for use in self._effects.in_bodies(bodies):
            if use.slot and use.name not in ("has", "len", "backend", "delete"):
                self._add_slot_operation(use, use.slot[1])
        self._origins: dict[Hashable, list[Hashable]] = {}
        for origin, targets in self._edges.items():
            for target in targets:
                self._origins.setdefault(target, []).append(origin)

    def _add_slot_operation(self, use: Operation, slot: n.Slot) -> None:
        is_write = use.effects & Effect.WRITE_SLOT
        if restricting(self._program, slot):
            (self._writes if is_write else self._reads).append((slot, use))
        elif self._program.is_generated(slot.name) and is_write:  # the variables of a run
            self._link(map(id, use.args[-1:]), id(slot))
        else:
            self._link([id(slot)], id(use.node))

    def slots_read(self, vertices: Iterable[Hashable]) -> list[n.Slot]:
        origins = self._origins_of(vertices)
        return [slot for slot, use in self._reads if id(use.node) in origins]

    def slots_in(self, use: Operation) -> list[n.Slot]:
        """Return the slots whose values an operation may store, send or enqueue."""
        vertices = list(self._contents(use))
        origins = self._origins_of(vertices)
        stored = [
            slot
            for slot, write in self._writes
            if not origins.isdisjoint(self._origins_of(map(id, write.args[-1:])))
        ]
        return [*self.slots_read(vertices), *stored]

    def _contents(self, use: Operation) -> Iterator[Hashable]:
        yield from map(id, use.node.args if isinstance(use.node, n.Emit) else use.args)
        for job in job_calls(self._program):
            if job.node is use.node and job.callee:
                yield from self._stored_in(job)
                inside = self._effects.in_bodies(self._graph.reachable([job.callee]))
                for progress in (inner for inner in inside if inner.name == "progress"):
                    yield from map(id, progress.args)

    def _origins_of(self, vertices: Iterable[Hashable]) -> set[Hashable]:
        """Return the vertices, and all that flow into them."""
        pending, origins = list(vertices), set()
        for vertex in pending:  # grows during iteration
            if vertex not in origins:
                origins.add(vertex)
                pending += self._origins.get(vertex, ())
        return origins - {INDIRECT}
