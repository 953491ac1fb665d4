"""Program slicing: the handlers and Python functions that can influence a property."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from somart.model.retry_policy import DONE, FAILED

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import LIVE_KINDS, Program
from ..frontend.slot_operations import WRITES
from ..resolve import CallGraph
from ..resolve.bodies import Body

STATES = "#states"
"""A pseudo slot name that stands for all state machines."""
_JOBS = "#jobs"
_READERS = {
    **dict.fromkeys(("get_status", "valid_transitions", "transition"), STATES),
    "job_status": _JOBS,
}


class Footprint(Frozen):
    """The slots that code reads and writes, and the impure Python functions whose results it uses.

    It includes the handlers that the code calls and the jobs that it enqueues.
    """

    reads: frozenset[str]
    writes: frozenset[str] = frozenset()
    python: frozenset[str] = frozenset()


class Slice(Frozen):
    """The handlers, as (cell, name), and the Python functions that can influence a property.

    `slots` are those that the property itself reads, and `writers` the handlers that write them.
    """

    slots: frozenset[str]
    writers: frozenset[tuple[str, str]]
    handlers: frozenset[tuple[str, str]]
    python: tuple[str, ...]


def slots_written(root: n.Node) -> Iterator[str]:
    """Yield the slots that `root` itself may write."""
    for node in walk(root):
        match node:
            case n.Method(n.Name(slot) | n.Field(_, slot), name, _) if name in WRITES:
                yield slot
            case n.Call("transition" | "forget", _):
                yield STATES


class Slicer:
    """The footprints of a program's handlers, timers and rules."""

    def __init__(self, program: Program) -> None:
        self._graph = CallGraph(program)
        self._slots = program.slots.keys()
        self._own: dict[int, Footprint] = {}
        self._callees: dict[int, list[Body]] = {}
        bodies = [body for body in self._graph.bodies if body.cell.kind in LIVE_KINDS]
        self._rules = [body for body in bodies if body.kind == "rule"]
        starts = (body for body in bodies if body.kind in ("handler", "every", "after"))
        self._starts = [(body, self._footprint(body)) for body in starts]

    def of_rule(self, rule: n.DataRule | None) -> Footprint:
        """Return the footprint of a rule, or for None that of a property of state machines."""
        alike = (body for body in self._rules if rule and body.root.span == rule.value.span)
        body = next(alike, None)
        return Footprint(frozenset({STATES})) if body is None else self._footprint(body)

    def slice(self, rule: n.DataRule | None) -> Slice:
        """Return the code that writes what a rule reads, what that code reads, and so on."""
        own = self.of_rule(rule)
        slots = own.reads
        while True:
            found = [(body, one) for body, one in self._starts if one.writes & slots]
            wider = slots.union(*(one.reads for _, one in found))
            if wider == slots:
                break
            slots = wider
        python = own.python.union(*(one.python for _, one in found))
        handlers = frozenset((body.cell.name, body.name) for body, _ in found)
        writers = frozenset((b.cell.name, b.name) for b, one in found if one.writes & own.reads)
        return Slice(own.reads, writers, handlers, tuple(sorted(python)))

    def _footprint(self, body: Body) -> Footprint:
        found, todo = {id(body.root): self._own_footprint(body)}, [body]
        while todo:
            for callee in self._callees[id(todo.pop().root)]:
                if id(callee.root) not in found:
                    found[id(callee.root)] = self._own_footprint(callee)
                    todo.append(callee)
        return Footprint(
            frozenset(name for one in found.values() for name in one.reads),
            frozenset(name for one in found.values() for name in one.writes),
            frozenset(name for one in found.values() for name in one.python),
        )

    def _own_footprint(self, body: Body) -> Footprint:
        if id(body.root) not in self._own:
            nodes = self._graph.resolution.nodes(body)
            jobs = [node.name for node in nodes if isinstance(node, n.Later)]
            edges = list(self._graph.steps(body))
            self._callees[id(body.root)] = [
                *(edge.callee for edge in edges),
                *self._handlers(body, (job + end for job in jobs for end in ("", DONE, FAILED))),
            ]
            used = [edge.callee for edge in edges if not _is_discarded(edge.node, body, nodes)]
            used += self._handlers(body, (job for job in jobs if self._result_is_read(body, job)))
            self._own[id(body.root)] = Footprint(
                frozenset(self._reads(nodes)),
                frozenset((*slots_written(body.root), *([_JOBS] if jobs else []))),
                frozenset(target for callee in used for target in _impure_functions(callee)),
            )
        return self._own[id(body.root)]

    def _handlers(self, body: Body, names: Iterable[str]) -> Iterator[Body]:
        return filter(None, (self._graph.resolution.handler(body.cell, name) for name in names))

    def _result_is_read(self, body: Body, job: str) -> bool:
        callbacks = (done for done in self._handlers(body, [job + DONE]) if done.params)
        return any(n.Name(done.params[-1]) in walk(done.root) for done in callbacks)

    def _reads(self, nodes: tuple[n.Node, ...]) -> Iterator[str]:
        methods = (node for node in nodes if isinstance(node, n.Method))
        overwritten = {id(one.target) for one in methods if one.name in ("set", "put", "append")}
        for node in nodes:
            if isinstance(node, n.Name | n.Field) and id(node) not in overwritten:
                yield from [node.name] if node.name in self._slots else []
            elif isinstance(node, n.Call) and node.name in _READERS:
                yield _READERS[node.name]


def _impure_functions(body: Body) -> Iterator[str]:
    return (one.target for one in walk(body.root) if isinstance(one, n.PythonCall) and not one.pure)


def _is_discarded(call: n.Node, body: Body, nodes: tuple[n.Node, ...]) -> bool:
    """Return whether `call` is a statement whose value nothing can use."""
    blocks = (node for node in nodes if isinstance(node, n.Block))
    statements = [one for block in blocks for one in block.statements[:-1]]
    if isinstance(body.root, n.Block) and any(slots_written(body.root)):
        is_helper = body.name.startswith("_")  # Other results go to clients.
        statements += () if is_helper else body.root.statements[-1:]
    values = (one.value for one in statements if isinstance(one, n.ExprStmt))
    return any(call is (one.body if isinstance(one, n.Try) else one) for one in values)
