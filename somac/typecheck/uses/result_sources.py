"""Traces a result back to its parts, where its type does not say whether it holds a file.

With `on page(items: List) -> Map { return { items } }`, `rows` is a source of `page(rows)`.
An operation that the search does not know ends it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Items, builtins_marked, items_of
from ...frontend.program import Program
from ...resolve.annotations.wire_options import holds_streamed_files
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.effects import effects_of
from ..model import Type, has_untyped_part, inner_types
from ..program_types import infer

_REARRANGING = builtins_marked("rearranges") | {"values", "entries"}
_COMBINING = ("map", n.MAP_MERGE, "push", "append", "zip", "without", "response")


class _Frame(NamedTuple):
    """A body, and the `call` in the `caller` by which the search has entered it."""

    body: Body
    call: n.Call | None = None
    caller: _Frame | None = None


class ResultSources:
    """The search in one program."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._types = infer(program)
        self._resolution = effects_of(program).resolution
        fields = (*record.fields for record in program.records.values())
        self._file_fields = {x.name for x in fields if holds_streamed_files(program, x.type)}
        self._file_fields.add("result")  # of `job_status`

    def of(self, body: Body, *, is_certain: bool) -> Iterator[tuple[Body, n.Node]]:
        """Yield the expressions whose values may be part of a body's result.

        With `is_certain`, the search ends where a value may lose some of its fields.
        """
        if not self.may_hide_file(self._types.result(body)):
            return
        pending = [(_Frame(body), node) for node in self._exits(body)]
        seen = set()
        while pending:
            frame, node = pending.pop()
            if (key := (id(node), id(frame.call))) in seen:
                continue
            seen.add(key)
            yield frame.body, node
            if self.may_hide_file(self._types.of(node)):
                sources = self._sources(frame, node)
                reduced = _reduced_operand(node) if is_certain else None
                pending += [(owner, part) for owner, part in sources if part is not reduced]

    def may_hide_file(self, static: Type) -> bool:
        """Return whether a value of a type can hold a file, or its content, without saying so."""
        if static.kind == "Record" and (record := self._program.records.get(static.name)):
            return any(_is_opaque(field.type) for field in record.fields)
        is_opaque = static.kind == "Bytes" or has_untyped_part(static)
        return is_opaque or any(map(self.may_hide_file, inner_types(static)))

    def _exits(self, body: Body) -> list[n.Node]:
        returns = (node for node in self._resolution.nodes(body) if isinstance(node, n.Return))
        return [body.block, *(node.value for node in returns)]

    def _sources(self, frame: _Frame, node: n.Node) -> list[tuple[_Frame, n.Node]]:
        body = frame.body
        if isinstance(node, n.Call) and (callee := self._resolution.callee(body, node)):
            return [(_Frame(callee, node, frame), value) for value in self._exits(callee)]
        if not isinstance(node, n.Name):
            return [(frame, part) for part in self._parts(node)]
        if values := self._assigned(body, node):
            return [(frame, value) for value in values]
        if frame.call is None or frame.caller is None:
            return []
        arguments = zip(body.params, frame.call.args, strict=False)
        return [(frame.caller, value) for name, value in arguments if name == node.name]

    def _assigned(self, body: Body, use: n.Name) -> list[n.Node]:
        """Return the value of a variable's nearest declaration, and those of its assignments."""
        values: list[n.Node] = []
        for node in self._resolution.nodes(body):
            is_inside = node.span.start <= use.span.start and use.span.end <= node.span.end
            match node:
                case n.Let(use.name, value) if node.span.end <= use.span.start:
                    values = [value]
                case n.Assign(use.name, _, value):
                    values.append(value)
                case n.For(use.name, items) | n.Call(_, (items, n.Lambda(use.name))) if is_inside:
                    values = [items]
                case n.Match(subject, arms) if is_inside:
                    if any(n.Binding(use.name) in arm.patterns for arm in arms):
                        values = [subject]
        return values

    def _parts(self, node: n.Node) -> list[n.Node]:
        match node:
            case n.Block():
                return list(node.statements[-1:])
            case n.ExprStmt():
                return [node.value]
            case n.If():
                return [node.then, node.otherwise] if node.otherwise else [node.then]
            case n.Match():
                return [arm.body for arm in node.arms]
            case n.ListLit():
                return list(node.items)
            case n.Record():
                return [value for _, value in node.fields]
            case n.Binary("??" | "+"):
                return [node.left, node.right]
            case n.Field() if node.name in self._file_fields:
                return [node.target] if has_untyped_part(self._types.of(node.target)) else []
            case n.Call():
                return self._passed_arguments(node)
        return []

    def _passed_arguments(self, call: n.Call) -> list[n.Node]:
        if _keeps_items(call):
            is_range = call.args and self._types.of(call.args[0]).kind == "Bytes"
            return [] if is_range else list(call.args[:1])
        if not (call.args and (isinstance(call, n.RecordBuilder) or call.name in _COMBINING)):
            return []
        if isinstance(function := call.args[-1], n.Lambda):
            return [function.body]
        replaced = set(map(literal_string, call.args[1:]))
        drops_file = not replaced.isdisjoint({"content", *self._file_fields})
        return list(call.args[1:] if drops_file else call.args)


def _is_opaque(declared: n.TypeRef) -> bool:
    if declared.args:
        return any(map(_is_opaque, declared.args))
    return declared.name in ("Bytes", "Any", "List", "Map")


def _keeps_items(call: n.Call) -> bool:
    """Return whether a builtin's result consists of whole items of its first argument."""
    items = items_of(call.name, len(call.args))
    return items in (Items.SOME, Items.ONE) or call.name in _REARRANGING


def _reduced_operand(node: n.Node) -> n.Node | None:
    """Return the operand of which an expression may keep only some fields."""
    match node:
        case n.Update(base=base) | n.Merge((base, _)) | n.Call("without", (base, *_)):
            return base
    return node.target if isinstance(node, n.Field) else None
