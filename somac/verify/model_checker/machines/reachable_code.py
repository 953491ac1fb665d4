"""Reachability of code in a served program.

Requests, other programs and timers enter at top-level cells, never at private handlers. Everything
else runs only if reachable code calls it: private handlers, interior cells, guards, effects and
invariants. Tests and the developer's shell can call anything, and are ignored.
"""

from collections.abc import Iterable, Iterator

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.program import Program, handlers_of, sections
from ....resolve.annotations.routes import is_server_hook
from ....resolve.code.bodies import Body, handler_bodies
from ....resolve.code.effects import effects_of
from ....resolve.code.jobs import internal_handlers, job_targets


class Reachability:
    """The reachable bodies of one program, computed from its call graph."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self._effects = effects_of(program)
        graph, jobs = self._effects.graph, job_targets(program)
        self._bodies = {id(body.root): body for body in graph.bodies if not body.is_test}
        entries = [self._bodies[id(root)] for root in _entry_points(program)]
        self._entries = {id(body.root) for body in entries}
        found = graph.reachable(entries, lambda body: self._callees(body) + jobs[id(body.root)])
        timers = (*sections(cell, n.After) for cell in program.live)
        started = [self._bodies[id(timer.body)] for timer in timers if timer.state]
        started += (*jobs[id(body.root)] for body in found)
        self._automatic = {id(body.root) for body in graph.reachable(started)}
        self._unreachable = self._bodies.keys() - {id(body.root) for body in found}

    def is_automatic(self, root: n.Node) -> bool:
        """Return whether a body is reachable from a state timeout or a job."""
        return id(root) in self._automatic

    def entries_reaching(self, bodies: Iterable[Body]) -> list[Body]:
        """Return the public handlers and timers that may run one of the bodies."""
        return [x for x in self._effects.graph.reaching(bodies) if id(x.root) in self._entries]

    def can_run(self, root: n.Node) -> bool:
        """Return whether a body is reachable. A node that is not a body counts as reachable."""
        return id(root) not in self._unreachable

    def may_transition(self, root: n.Node) -> bool:
        """Return whether a body may call `transition`, directly or indirectly."""
        return Effect.TRANSITION in self._effects.summary(self._bodies[id(root)])

    def _callees(self, body: Body) -> list[Body]:
        """Return the callees, and all handlers if `body` subscribes, as the peer chooses one."""
        cells = self.program.live if self._effects.own(body, Effect.SUBSCRIBE) else ()
        return self._effects.graph.callees(body) + [*handler_bodies(c) for c in cells]


def _entry_points(program: Program) -> Iterator[n.Node]:
    inner = internal_handlers(program)
    for cell in program.live:
        for name, handler in handlers_of(cell).items():
            is_inner = name.startswith("_") or id(handler.body) in inner
            if not is_inner or is_server_hook(program, handler):
                yield handler.body
        for section in cell.sections:
            if isinstance(section, n.Every | n.After):
                yield section.body
