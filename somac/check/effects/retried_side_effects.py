"""Advice A311: external effects in transactions that may be retried.

A transaction on the memory of a `consistency: strong` cell is retried after a conflict with another
node. Its writes are discarded, but its external effects are not. This pass reports the irrevocable
builtins that are reachable from each handler or timer that belongs to such a cell or uses its
memory.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.lazy_dataclass import Frozen
from ...frontend.program import LIVE_KINDS
from ...resolve.bodies import Body
from ...resolve.call_syntax import calls, is_irrevocable
from ...resolve.callgraph import CallEdge, CallGraph
from ...resolve.jobs import is_outside
from ...resolve.name_resolution import BuiltinCall
from ...resolve.scale_settings import consistency_of, is_replicated
from ..context import CheckContext, advice
from ..slot_properties import implied_properties
from .nontransactional_effects import effect_hint, impure_python

MACHINE_CALLS = frozenset({"transition", "get_status", "valid_transitions", "forget"})
BEGINNINGS = ("handler", "every", "after")  # kinds of body that can start a transaction
FIX = "have it done after the commit: move it into an `[outside]` handler, and write `later f(…)`"


class CallPath(Frozen):
    """The path from a body to a call `site`. `step` is its first edge, or None if direct."""

    step: CallEdge | None
    site: n.Node


def check_irrevocable(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield advice for each pair of a retryable body and an irrevocable builtin it may reach."""
    cells = tuple(cell for cell in context.program.all_cells if is_strong(cell))
    if cells and _mentions_irrevocable(context):
        reached = _Reachability(context, cells)
        leads = {name: reached.leads(sites) for name, sites in reached.sites.items()}
        strong = reached.leads(reached.strong)
        for body in context.bodies:
            if _begins_a_transaction(body) and id(body.root) in strong:
                for name, found in leads.items():
                    if id(body.root) in found:
                        yield _advice(body, name, found[id(body.root)])


def _mentions_irrevocable(context: CheckContext) -> bool:
    """Return whether the program may call an irrevocable builtin, to skip the slow analysis."""
    nodes = (context.resolution.nodes(body) for body in context.bodies)
    return any(
        any(impure_python(some)) or any(is_irrevocable(name, args) for name, args, _ in calls(some))
        for some in nodes
    )


def is_strong(cell: n.Cell) -> bool:
    """Return whether the cell's memory is replicated through the Raft log."""
    return consistency_of(cell) == "strong"


def _begins_a_transaction(body: Body) -> bool:
    return body.cell.kind in LIVE_KINDS and body.kind in BEGINNINGS and not is_outside(body)


def _advice(body: Body, name: str, lead: CallPath) -> Diagnostic:
    site, first = lead.site, lead.step
    who = f"handler '{body.name}'" if body.kind == "handler" else f"`{body.kind}`"
    way = ""
    if first is not None:
        file = "" if site.span.source is body.root.span.source else f"{site.span.source.path}, "
        way = f" ({file}line {site.span.line}, by {_describe_call(first)})"
    return advice(
        "A311",
        f"{who} of cell '{body.cell.name}' reaches '{name}'{way} before its commit: after a"
        " conflict with another node it runs again, and does that again",
        site if first is None else first.node,
        effect_hint(site) + FIX,
    )


def _describe_call(step: CallEdge) -> str:
    """Describe a call graph edge as it appears in the source."""
    names = {"call": step.callee.name, "emit": f"emit {step.callee.name}"}
    return f"`{names.get(step.way, step.way)}`"


class _Reachability:
    """Reverse reachability over the call graph.

    `sites` maps each irrevocable builtin's name to its calls. `strong` lists the bodies that use
    strong memory or belong to a strong cell.
    """

    def __init__(self, context: CheckContext, cells: Iterable[n.Cell]) -> None:
        self.context = context
        self.resolution = context.resolution
        self.cells = {id(cell) for cell in cells}
        self.sites: dict[str, list[tuple[Body, n.Node]]] = {}
        self.strong: list[tuple[Body, n.Node]] = []
        self._back: dict[int, list[CallEdge]] = {}
        graph = CallGraph(context.program)
        for body in context.bodies:
            for step in graph.steps(body):
                self._back.setdefault(id(step.callee.root), []).append(step)
            self._analyze(body)

    def leads(self, sites: Iterable[tuple[Body, n.Node]]) -> dict[int, CallPath]:
        """Return the shortest path to `sites` from each body that can reach one, by root id."""
        found: dict[int, CallPath] = {}
        queue: list[Body] = []
        for body, site in sites:
            if id(body.root) not in found:
                found[id(body.root)] = CallPath(step=None, site=site)
                queue.append(body)
        for body in queue:
            for step in self._back.get(id(body.root), ()):
                key = id(step.caller.root)
                if key not in found:
                    found[key] = CallPath(step=step, site=found[id(body.root)].site)
                    queue.append(step.caller)
        return found

    def _analyze(self, body: Body) -> None:
        builtins = []
        for function in impure_python(self.resolution.nodes(body)):
            self.sites.setdefault(function.target, []).append((body, function))
        for name, args, node in calls(self.resolution.nodes(body)):
            if isinstance(self.resolution.call(body, node, name, args), BuiltinCall):
                builtins.append(name)
                if is_irrevocable(name, args):
                    self.sites.setdefault(name, []).append((body, node))
        if self._uses_strong(body, builtins):
            self.strong.append((body, body.root))

    def _uses_strong(self, body: Body, builtins: Iterable[str]) -> bool:
        """Return whether `body`, which calls `builtins`, reads or writes strong memory."""
        if id(body.cell) in self.cells:
            return True
        if any(self._is_strong_slot(body, node) for node in self.resolution.nodes(body)):
            return True
        owner = self.resolution.machine_cell(body.cell)
        return id(owner) in self.cells and not MACHINE_CALLS.isdisjoint(builtins)

    def _is_strong_slot(self, body: Body, node: n.Node) -> bool:
        target = node.target if isinstance(node, n.Field | n.Method) else None
        found = self.resolution.slot(body, target) if target is not None else None
        if found is None or id(found[0]) not in self.cells:
            return False
        cell, slot = found
        written = (prop.name for prop in slot.properties)
        return is_replicated(cell, (*written, *implied_properties(slot, self.context.properties)))
