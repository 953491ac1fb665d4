"""Finds the rows that each `until` reads, and makes every write to them wake the run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from somart.core.model.workflow_spec import UNTIL, generated_name

from .. import nodes as n
from ..ast_walk import bound_names, children, rewrite, walk
from ..builtins import BUILTINS, Effect
from ..program import Program, sections, slots_of
from ..settings import setting_read
from ..slot_operations import canonical_name
from ..source import Span
from .outline import UNWATCHED, InvalidWorkflow, head_of, steps_in
from .template import Statements, Template, flattened
from .variable_types import Declarations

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


def may_lose_rows(declarations: Declarations, name: str) -> bool:
    """Return whether the program can delete a row of a slot of the cell."""
    slot = slots_of(declarations.cell).get(name)
    return bool(slot and _deletes_silently(slot)) or any(
        node.target == n.Name(name) and canonical_name(node.name) == "delete"
        for cell in declarations.program.cells
        for node in walk(cell)
        if isinstance(node, n.Method)
    )


def watches_of(declarations: Declarations, flow: n.Workflow) -> Iterator[Watch]:
    """Yield what a workflow waits on. Raises InvalidWorkflow if a change could go unnoticed."""
    run = flow.params[0]
    for step in (step for step in steps_in(flow) if step.kind == UNTIL):
        reads = [*_reads(declarations, step.value, {run.name}, set())]
        if not reads:
            raise _unwatched("reads no row", step.value, "to wait for a time, write `sleep 1d`")
        for slot, part in reads:
            key = next(iter(slot.type.args), n.TypeRef("String"))
            kinds = [key] if part is None else key.args[part:][:1]
            if [kind.name for kind in kinds] != [run.type.name]:
                problem = f"reads '{slot.name}', whose keys have another type than '{run.name}'"
                raise _unwatched(problem, step.value, "give both the same type")
            yield Watch(slot.span, part, declarations.cell.name, flow)


def _unwatched(problem: str, node: n.Node, fix: str) -> InvalidWorkflow:
    return InvalidWorkflow(UNWATCHED, f"nothing would wake this `until`: it {problem}", node, fix)


def _reads(
    names: Declarations, node: n.Node, ids: set[str], seen: set[object]
) -> Iterator[tuple[n.Slot, int | None]]:
    """Yield the slots that an expression reads. `ids` are the variables that hold the run's id."""

    def is_id(value: n.Node) -> bool:
        return isinstance(value, n.Name) and value.name in ids

    inner, by_id = children(node), "read a row by the run's id, and write that row to signal it"
    match node:
        case n.Unary("!", n.Method(target)) | n.Binary("==", n.Method(target), n.Unit()):
            if (slot := names.slot(target)) and _deletes_silently(slot):
                raise _unwatched("waits for an expiry, an eviction or a cascade", node, by_id)
        case n.Method(target, word, (key,)) if slot := names.slot(target):
            parts = key.items if isinstance(key, n.ListLit) else ()
            part = next((at for at, value in enumerate(parts) if is_id(value)), None)
            if canonical_name(word) in ("get", "has") and (is_id(key) or part is not None):
                inner = [key]
                yield slot, part
        case n.Name(name) if names.slot(node):
            raise _unwatched(f"uses '{name}' other than to look up the run's id", node, by_id)
        case n.Call(name, args) if callee := names.handler(name):
            cell, handler = callee
            own = {x.name for x, value in zip(handler.params, args, strict=False) if is_id(value)}
            own -= {bound for code in walk(handler.body) for bound in bound_names(code)}
            if (visit := (handler.span, frozenset(own))) not in seen:
                seen.add(visit)
                yield from _reads(Declarations(names.program, cell), handler.body, own, seen)
        case n.Call(name) if name in BUILTINS and not setting_read(node):
            if effects := BUILTINS[name].effects & Effect.IMPURE:
                fix = "write `[timeout 1d]` or `[at time]`" if effects & Effect.CLOCK else by_id
                raise _unwatched(f"depends on `{name}`", node, fix)
        case n.Lambda():
            ids = ids - {*node.params}
    for child in inner:
        yield from _reads(names, child, ids, seen)


class Signals:
    """Rewrites the code of a cell so that writes wake runs, and `forget` spares unfinished ones."""

    def __init__(self, program: Program, cell: n.Cell, watches: list[Watch]) -> None:
        self._names = Declarations(program, cell)
        self._watches = watches
        self._template = Template("")
        self._variables: set[str] = set()
        self._plain: dict[Span, Statements] = {}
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
                slot = self._names.slot(node.target) if is_write else None
                own = [watch for watch in self._watches if slot and watch.slot == slot.span]
                return self._preceded(node, [(self._signal(x), head_of(x.flow)) for x in own])
            case n.Call("forget", (_,), machine="") if not self._names.handler("forget"):
                check = (
                    "require !{0.runs}.has(KEY) else 409 \"the run of '{0.name}' has not ended\""
                )
                checks = [(check.format(x.spec), head_of(x.node)) for x in self._forgotten]
                return self._preceded(node, checks)
            case n.ExprStmt(value):
                return self._plain.pop(value.span, node)
            case n.Block() if any(isinstance(child, Statements) for child in children(node)):
                return flattened(node)
        return node

    def _signal(self, watch: Watch) -> str:
        cell = f"{watch.cell}." * (watch.cell != self._names.cell.name)
        key = "KEY" if watch.part is None else f"KEY[{watch.part}]"
        return f"{cell}{generated_name(watch.flow.name, 'signal')}({key})"

    def _preceded(self, node: n.Method | n.Call, lines: list[tuple[str, Span]]) -> n.Node:
        """Return an operation after `lines`, in which KEY is its first argument, evaluated once."""
        if not lines:
            return node
        (key, *others), span = node.args, node.span

        def code(value: n.Expr) -> tuple[n.Stmt, ...]:
            name = self._template.quote(value)
            parsed = (
                self._template.statements(x.replace("(KEY", f"({name}"), at) for x, at in lines
            )
            before = (rewrite(line, _resolved) for group in parsed for line in group.items)
            return (*before, n.ExprStmt(replace(node, args=(value, *others)), span=span))

        if not any(isinstance(part, n.Call | n.Method) for part in walk(key)):
            self._plain[span] = Statements(code(key))  # the form that analyses of keys know
        body = n.Block(code(n.Name("the key", span=key.span)), span=span)
        arm = n.Arm((n.Binding("the key", span=key.span),), None, body, span=span)
        return n.Match(key, (arm,), sugar=True, span=span)


def _resolved(node: n.Node) -> n.Node:
    match node:
        case n.Method(n.ListLit(items), n.INDEX, (n.Int(at),)) if at < len(items):
            return items[at]
        case n.Method(n.Name(cell), name, args) if name.endswith("__signal"):
            return n.Call(f"{cell}.{name}", args, span=node.span)
    return node
