"""Reachability of code in a served program.

Requests, other programs and timers enter at top-level cells, never at private handlers. Everything
else runs only if reachable code calls it: private handlers, interior cells, guards, effects and
invariants. Tests and the developer's shell can call anything, and are ignored.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.program import Program, handlers_of, sections
from ..resolve.bodies import Body
from ..resolve.jobs import internal_handlers, job_calls
from .callgraph import CallGraph


class Reachability:
    """The reachable bodies of one program, computed from its call graph."""

    def __init__(self, program: Program, graph: CallGraph) -> None:
        self.program = program
        self.graph = graph
        self._number = {id(piece.root): at for at, piece in enumerate(graph.pieces)}
        self._stored = _job_targets(program)
        self._unasked = self._reached(later=False)
        self._found = self._reached(later=True) if self._stored else self._unasked

    def _reached(self, later: bool) -> set[int]:
        """Return the reachable bodies, following jobs only if `later` is set."""
        graph, number = self.graph, self._number
        todo = [number[id(root)] for root in _entry_points(self.program)]
        found: set[int] = set()
        while todo:
            new = set(graph.called_from(todo.pop())) - found
            found |= new
            for at in new:
                piece = graph.pieces[at]
                todo += [number[id(root)] for root in self._socket_targets(piece)]
                if later:
                    todo += [number[id(root)] for root in self._stored.get(id(piece.root), ())]
        return found

    def runs_without_job(self, root: n.Node) -> bool:
        """Return whether a body is reachable other than through a job."""
        at = self._number.get(id(root))
        return at is None or at in self._unasked

    def can_run(self, root: n.Node) -> bool:
        """Return whether a body is reachable. A node that is not a body counts as reachable."""
        at = self._number.get(id(root))
        return at is None or at in self._found

    def may_transition(self, root: n.Node) -> bool:
        """Return whether a body may call `transition`, directly or indirectly."""
        found = [self.graph.pieces[at] for at in self.graph.called_from(self._number[id(root)])]
        return any(self.graph.calls_builtin(piece, "transition") for piece in found)

    def _socket_targets(self, piece: Body) -> Iterator[n.Node]:
        """Yield all handlers if `piece` subscribes to a socket, as the peer chooses the handler."""
        if self.graph.calls_builtin(piece, "subscribe"):
            for cell in self.program.live:
                yield from (handler.body for handler in handlers_of(cell).values())


def _job_targets(program: Program) -> dict[int, list[n.Node]]:
    """Map the id of each body's root to the handlers and callbacks of the jobs it enqueues."""
    found: dict[int, list[n.Node]] = {}
    for call in job_calls(program):
        bodies = () if call.cancels else (call.callee, call.done, call.failed)
        found.setdefault(id(call.caller.root), []).extend(b.root for b in bodies if b is not None)
    return found


def _entry_points(program: Program) -> Iterator[n.Node]:
    inner = internal_handlers(program)
    for cell in program.live:
        for name, handler in handlers_of(cell).items():
            if not (name.startswith("_") or id(handler.body) in inner):
                yield handler.body
        for section in cell.sections:
            if isinstance(section, n.Every | n.After):
                yield section.body
    for cell in program.all_cells:  # Under `soma run`, a parent's `runtime` signals its interior.
        spoken = {
            entry.name
            for runtime in sections(cell, n.Runtime)
            for entry in runtime.entries
            if isinstance(entry, n.Emit)
        }
        for child in _children(cell):
            found = handlers_of(child)
            yield from (found[name].body for name in spoken & found.keys())


def _children(cell: n.Cell) -> Iterable[n.Cell]:
    return [child for interior in sections(cell, n.Interior) for child in interior.cells]
