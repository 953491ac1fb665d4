"""Outside effects in transactions that may run again: advice A311.

A transaction on the memory of a cell with `consistency: strong` runs again when another node was
first. What it wrote is discarded then; what it sent out of the program is not. So is told of each
handler and block of such cells, and of others that use such memory, which builtin of that kind it
may reach, on whatever way.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import LIVE_KINDS
from ..resolve.bodies import Body
from ..resolve.call_syntax import calls, is_irrevocable
from ..resolve.callgraph import CallEdge, CallGraph
from ..resolve.jobs import is_outside
from ..resolve.name_resolution import BuiltinCall
from ..resolve.scale_settings import consistency_of, is_replicated
from .context import CheckContext, advice
from .nontransactional_effects import effect_hint, impure_python
from .slot_properties import implied_properties

MACHINE_CALLS = frozenset({"transition", "get_status", "valid_transitions"})
BEGINNINGS = ("handler", "every", "after")  # called from outside or by the clock, or may be
FIX = "have it done after the commit: move it into an `[outside]` handler, and write `later f(…)`"


class CallPath(Frozen):
    """Where a body comes by a call: its first step on the way there (None: the call is its own)."""

    step: CallEdge | None
    site: n.Node


def check_irrevocable(context: CheckContext) -> Iterator[Diagnostic]:
    """One advice for each block that may run again, and each builtin that it may reach."""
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
    """Whether a program has anything that may be such a builtin; few have, and the rest is slow."""
    nodes = (context.resolution.nodes(body) for body in context.bodies)
    return any(
        any(impure_python(some)) or any(is_irrevocable(name, args) for name, args, _ in calls(some))
        for some in nodes
    )


def is_strong(cell: n.Cell) -> bool:
    """Whether the cell's memory is that of the log."""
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
    """How a body comes to another one, as it is written."""
    names = {"call": step.callee.name, "emit": f"emit {step.callee.name}"}
    return f"`{names.get(step.way, step.way)}`"


class _Reachability:
    """What each body may reach by itself, and from where.

    `sites` are the calls of irrevocable builtins, by their names, and `strong` the bodies that use
    strong memory or belong to its cells.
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
        """By the root's id, each body that may come to one of these places, by the shortest way."""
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
        """Whether a body that calls these builtins reads or writes memory of the log."""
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
