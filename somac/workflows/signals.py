"""Finds the rows that each `until` reads, and makes every write to them wake the run.

With `step a: until paid.has(id)` in the workflow `flow`, `paid.set(key, 1)` becomes

    _wf_flow__signal(key)
    paid.set(key, 1)
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from somart.core.model.workflow_spec import UNTIL, generated_name

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, children, rewrite, walk
from ..frontend.builtins import BUILTINS, Effect
from ..frontend.program import LoweredWorkflow, Program, sections, slots_of
from ..frontend.settings import setting_read
from ..frontend.slot_operations import canonical_name
from ..frontend.source import Span
from ..resolve.name_resolution import Resolution
from . import syntax as s
from .control_flow import head_of, steps_in
from .errors import UNWATCHED, InvalidWorkflow

_SILENT_DELETIONS = ("ttl", "evict", "cascade")


class Watch(NamedTuple):
    """A slot that a workflow waits on. `part` is the id's position in a tuple key."""

    slot: Span
    part: int | None
    cell: str
    flow: n.Workflow


def _deletes_silently(slot: n.Slot) -> bool:
    words = (getattr(node, "name", getattr(node, "value", "")) for node in walk(slot))
    return any(word in _SILENT_DELETIONS for word in words)


def may_lose_rows(program: Program, cell: n.Cell, name: str) -> bool:
    """Return whether the program can delete a row of a slot of the cell."""
    slot = slots_of(cell).get(name)
    return bool(slot and _deletes_silently(slot)) or any(
        node.target == n.Name(name) and canonical_name(node.name) == "delete"
        for other in program.cells
        for node in walk(other)
        if isinstance(node, n.Method)
    )


def watches_of(resolution: Resolution, cell: n.Cell, flow: n.Workflow) -> Iterator[Watch]:
    """Yield what a workflow waits on. Raises InvalidWorkflow if a change could go unnoticed."""
    run = flow.params[0]
    for step in (step for step in steps_in(flow) if step.kind == UNTIL):
        reads = [*_reads(resolution, cell, step.value, {run.name}, set())]
        if not reads:
            raise _unwatched("reads no row", step.value, "to wait for a time, write `sleep 1d`")
        for slot, part in reads:
            key = next(iter(slot.type.args), n.TypeRef("String"))
            kinds = [key] if part is None else key.args[part:][:1]
            if [kind.name for kind in kinds] != [run.type.name]:
                problem = f"reads '{slot.name}', whose keys have another type than '{run.name}'"
                raise _unwatched(problem, step.value, "give both the same type")
            yield Watch(slot.span, part, cell.name, flow)


def _slot(resolution: Resolution, cell: n.Cell, node: n.Node) -> n.Slot | None:
    owned = resolution.find_slot(cell, node.name) if isinstance(node, n.Name) else None
    return owned[1] if owned else None


def _unwatched(problem: str, node: n.Node, fix: str) -> InvalidWorkflow:
    return InvalidWorkflow(UNWATCHED, f"nothing would wake this `until`: it {problem}", node, fix)


def _reads(
    resolution: Resolution, cell: n.Cell, node: n.Node, ids: set[str], seen: set[object]
) -> Iterator[tuple[n.Slot, int | None]]:
    """Yield the slots that an expression reads. `ids` are the variables that hold the run's id."""

    def is_id(value: n.Node) -> bool:
        return isinstance(value, n.Name) and value.name in ids

    inner, by_id = children(node), "read a row by the run's id, and write that row to signal it"
    match node:
        case n.Unary("!", n.Method(target)) | n.Binary("==", n.Method(target), n.Unit()):
            if (slot := _slot(resolution, cell, target)) and _deletes_silently(slot):
                raise _unwatched("waits for an expiry, an eviction or a cascade", node, by_id)
        case n.Method(target, word, (key,)) if slot := _slot(resolution, cell, target):
            parts = key.items if isinstance(key, n.ListLit) else ()
            part = next((at for at, value in enumerate(parts) if is_id(value)), None)
            if canonical_name(word) in ("get", "has") and (is_id(key) or part is not None):
                inner = [key]
                yield slot, part
        case n.Name(name) if _slot(resolution, cell, node):
            raise _unwatched(f"uses '{name}' other than to look up the run's id", node, by_id)
        case n.Call(name, args) if callee := resolution.handler(cell, name):
            own = {x for x, value in zip(callee.params, args, strict=False) if is_id(value)}
            own -= {bound for code in walk(callee.root) for bound in bound_names(code)}
            if (visit := (callee.root.span, frozenset(own))) not in seen:
                seen.add(visit)
                yield from _reads(resolution, callee.cell, callee.root, own, seen)
        case n.Call(name) if name in BUILTINS and not setting_read(node):
            if effects := BUILTINS[name].effects & Effect.IMPURE:
                fix = "write `[timeout 1d]` or `[at time]`" if effects & Effect.CLOCK else by_id
                raise _unwatched(f"depends on `{name}`", node, fix)
        case n.Lambda():
            ids = ids - {*node.params}
    for child in inner:
        yield from _reads(resolution, cell, child, ids, seen)


class Signals:
    """Rewrites the code of a cell so that writes wake runs, and `forget` spares unfinished ones."""

    def __init__(self, resolution: Resolution, cell: n.Cell, watches: list[Watch]) -> None:
        self._resolution, self._cell, self._watches = resolution, cell, watches
        program = resolution.program
        self._variables: set[str] = set()
        self._plain: dict[Span, s.Statements] = {}
        owners = [cell] if sections(cell, n.Machine) else program.live
        self._forgotten = [x for x in program.workflows if any(x.cell == c.name for c in owners)]

    def section(self, section: n.Section) -> n.Section:
        nodes = list(walk(section))
        self._variables = {name for node in nodes for name in bound_names(node)}
        return rewrite(section, self._node, nodes)

    def _node(self, node: n.Node) -> n.Node:
        match node:
            case n.Method(n.Name(name), word, (_, *_)) if name not in self._variables:
                is_write = canonical_name(word) in ("set", "delete")
                slot = _slot(self._resolution, self._cell, node.target) if is_write else None
                own = [watch for watch in self._watches if slot and watch.slot == slot.span]
                return self._preceded(node, [partial(self._signal, watch) for watch in own])
            case n.Call("forget", (_,), machine=""):
                if self._resolution.handler(self._cell, "forget") is None:
                    return self._preceded(node, [partial(_has_ended, x) for x in self._forgotten])
            case n.ExprStmt(value):
                return self._plain.pop(value.span, node)
            case n.Block() if any(isinstance(child, s.Statements) for child in children(node)):
                return s.flattened(node)
        return node

    def _signal(self, watch: Watch, key: n.Expr) -> n.Stmt:
        name = generated_name(watch.flow.name, "signal")
        if watch.cell != self._cell.name:
            name = f"{watch.cell}.{name}"
        if watch.part is not None:
            parts = key.items if isinstance(key, n.ListLit) else ()
            is_written = watch.part < len(parts)
            key = parts[watch.part] if is_written else s.method(key, n.INDEX, n.Int(watch.part))
        return s.Placer().node(s.do(s.call(name, key)), head_of(watch.flow))

    def _preceded(self, node: n.Method | n.Call, lines: list[Callable[[n.Expr], n.Stmt]]) -> n.Node:
        """Return an operation after `lines`, which get its first argument, evaluated once."""
        if not lines:
            return node
        (key, *others), span = node.args, node.span

        def code(value: n.Expr) -> tuple[n.Stmt, ...]:
            operation = n.ExprStmt(replace(node, args=(value, *others)), span=span)
            return (*(line(value) for line in lines), operation)

        if not any(isinstance(part, n.Call | n.Method) for part in walk(key)):
            self._plain[span] = s.Statements(code(key))  # the form that analyses of keys know
        body = n.Block(code(n.Name("the key", span=key.span)), span=span)
        arm = n.Arm((n.Binding("the key", span=key.span),), None, body, span=span)
        return n.Match(key, (arm,), sugar=True, span=span)


def _has_ended(flow: LoweredWorkflow, key: n.Expr) -> n.Stmt:
    message = s.text(f"the run of '{flow.spec.name}' has not ended")
    check = s.require(s.negated(s.method(flow.spec.runs, "has", key)), 409, message)
    return s.Placer().node(check, head_of(flow.node))
