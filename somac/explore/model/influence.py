"""The slots that code may influence through its calls, its jobs and the steps of a run.

Values are not followed through stored rows, because nearly all code would then influence all slots.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.program import Program
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import job_calls, job_targets
from .result_flow import used_results
from .slicing import slots_written


class Influence:
    """The influence of the statements and the values of a program's bodies."""

    def __init__(self, program: Program) -> None:
        self._graph = graph = call_graph(program)
        checks = [
            (body, node)
            for body in graph.bodies
            for node in graph.resolution.nodes(body)
            if isinstance(node, n.Require | n.Ensure)
        ]
        errors = (part for _, check in checks for part in children(check)[1:])
        self._in_errors = {id(node) for part in errors for node in walk(part)}
        """The nodes that only compute the error of a rejected call."""
        live = (body for body in graph.bodies if body.cell.kind == "cell")
        results = used_results(program)
        self._used = {id(used.root) for body in live for used in results[id(body.root)]}
        self._checking = {id(body.root) for body in graph.reaching(body for body, _ in checks)}
        self._enqueued = job_targets(program)
        self._jobs: dict[int, list[Body]] = {}
        self._callbacks: dict[int, list[Body]] = {}
        for call in job_calls(program):
            if call.callee and not call.cancels:
                callbacks = list(filter(None, (call.done, call.failed)))
                self._jobs[id(call.node)] = [call.callee, *callbacks]
                self._callbacks[id(call.callee.root)] = callbacks
        self._workflows: dict[int, list[Body]] = {}
        for flow in program.workflows:
            parts = [b for b in graph.bodies if b.cell.name == flow.cell and b.name in flow.names]
            self._workflows |= {id(part.root): parts for part in parts}
        self._of_values: dict[int, frozenset[str]] = {}

    def has_used_result(self, body: Body) -> bool:
        """Return whether some code uses the result of `body`."""
        return id(body.root) in self._used

    def may_follow_write(self, body: Body, part: n.Node) -> bool:
        """Return whether the transaction may have written something when `part` begins."""
        if any(edge.caller.cell.kind == "cell" for edge in self._graph.callers(body)):
            return True
        start = part.span.start
        begun = [node for node in walk(body.root) if node.span.start < start]
        if any(isinstance(node, n.For | n.While) for node in begun):
            return True
        return bool(slots_written(effects_of(self._graph.program).within(body, begun)))

    def of_statements(self, body: Body, part: n.Node) -> frozenset[str]:
        """Return the slots that the handlers and jobs which `part` starts may write."""
        return self._written(self._started(body, walk(part)))

    def of_values(self, body: Body) -> frozenset[str]:
        """Return the slots that may be written with a value that `body` computes."""
        if id(body.root) not in self._of_values:
            receivers = self._graph.reachable([body], self._receivers)
            self._of_values[id(body.root)] = self._written(receivers)
        return self._of_values[id(body.root)]

    def _receivers(self, body: Body) -> list[Body]:
        """Return the callers and callbacks that depend on the result of `body` or on its checks."""
        if not self.has_used_result(body) and id(body.root) not in self._checking:
            return []
        edges = (edge for edge in self._graph.callers(body) if id(edge.node) not in self._in_errors)
        callers = (edge.caller for edge in edges if edge.caller.cell.kind == "cell")
        return [*callers, *self._callbacks.get(id(body.root), ())]

    def _started(self, body: Body, nodes: Iterable[n.Node]) -> Iterator[Body]:
        for node in nodes:
            yield from (edge.callee for edge in self._graph.edges_at(body, node))
            yield from self._jobs.get(id(node), ())

    def _written(self, bodies: Iterable[Body]) -> frozenset[str]:
        reached = self._graph.reachable(bodies, self._successors)
        return slots_written(effects_of(self._graph.program).in_bodies(reached))

    def _successors(self, body: Body) -> list[Body]:
        # The variables of a run reach each of its steps.
        steps = self._workflows.get(id(body.root), ())
        return [*self._graph.callees(body), *self._enqueued[id(body.root)], *steps]
