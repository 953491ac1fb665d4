"""Request input that a route stores unchecked in a field with constraints.

A parameter's constraints are in OpenAPI and name the request's field. Those of a slot reject the
request only at the write, and name the slot's field.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.routes import route_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, written_entries
from ..context import CheckContext
from .findings import trap

_MAX_DEPTH = 3
"""How deep the fields of an input are followed, since record types can be recursive."""
_SIDES = {"gt": "ge", "lt": "le"}
"""A strict bound limits the same side as an inclusive one."""


def check_stored_input(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the slot writes of one body, if it is a route."""
    if body.handler is None or not route_of(body.handler):
        return
    inputs = None
    for write in context.effects.own(body, Effect.WRITE_SLOT):
        if write.slot and write.slot[1].type.args and write.args and write.name != "delete":
            inputs, slot = inputs or _Inputs(context, body, body.handler), write.slot[1]
            for value, missing in inputs.unvalidated(write.args[-1], slot.type.args[-1]):
                message = f"`{_path(value)}` is not validated until it reaches slot '{slot.name}'"
                written = ", ".join(constraint.span.text for constraint in missing)
                fix = f"declare `{_path(value)}` with `[{written}]` too, for clients to see"
                yield trap("A485", message, value, fix)


class _Inputs:
    """The parameters that a route never tests, and the variables that copy them."""

    def __init__(self, context: CheckContext, body: Body, handler: n.Handler) -> None:
        self._records = context.program.records
        nodes = context.resolution.nodes(body)
        bindings = Counter([*body.params, *(name for node in nodes for name in bound_names(node))])
        bindings.update(node.name for node in nodes if isinstance(node, n.Assign))
        lets = [node for node in nodes if isinstance(node, n.Let)]
        pending = list(_tests(context, body))
        while pending:
            for node in context.nodes(pending.pop()):
                if isinstance(node, n.Name) and bindings.pop(node.name, 0):
                    pending += (let.value for let in lets if let.name == node.name)
        self._params = {p.name: p.type for p in handler.params if bindings[p.name] == 1}
        self._variables = {let.name: let.value for let in lets if bindings[let.name] == 1}

    def unvalidated(
        self, value: n.Expr, stored: n.TypeRef
    ) -> Iterator[tuple[n.Expr, list[n.Property]]]:
        """Yield each input in `value` with the constraints of `stored` that its own type lacks."""
        value = self._resolved(value)
        if declared := self._input_type(value):
            if declared.name == stored.name and not stored.constraints:
                return
            has = {_SIDES.get(c.name, c.name) for c in declared.constraints}
            missing = [c for c in stored.constraints if _SIDES.get(c.name, c.name) not in has]
            if missing and has.isdisjoint(("pattern", "email")):  # these may imply the others
                yield value, missing
        types = self._field_types(stored)
        for name, field in self._fields(value).items():
            if name in types and _path(field).count(".") <= _MAX_DEPTH:
                yield from self.unvalidated(field, types[name])

    def _resolved(self, value: n.Expr) -> n.Expr:
        copied = self._variables.get(value.name) if isinstance(value, n.Name) else None
        return self._resolved(copied) if copied and copied.span.end <= value.span.start else value

    def _field_types(self, declared: n.TypeRef | None) -> dict[str, n.TypeRef]:
        record = self._records.get(declared.name) if declared else None
        return {field.name: field.type for field in record.fields} if record else {}

    def _input_type(self, value: n.Expr) -> n.TypeRef | None:
        value = self._resolved(value)
        if isinstance(value, n.Field):
            return self._field_types(self._input_type(value.target)).get(value.name)
        return self._params.get(value.name) if isinstance(value, n.Name) else None

    def _fields(self, value: n.Expr) -> dict[str, n.Expr]:
        """Return the known fields of a record literal or of an input."""
        match value := self._resolved(value):
            case n.Record(_, fields):
                return dict(fields)
            case n.RecordBuilder(base=base):
                written = {name or "": part for name, part in written_entries(value)}
                return (self._fields(base) if base else {}) | written
            case n.Merge((left, right)):
                later = self._fields(right)  # an unknown spread may replace any field
                return self._fields(left) | later if later else {}
        names = self._field_types(self._input_type(value))
        return {name: n.Field(value, name, span=value.span) for name in names}


def _tests(context: CheckContext, body: Body) -> Iterator[n.Node]:
    """Yield the code that may validate the variables in it, or catch their failure."""
    nodes = context.resolution.nodes(body)
    for node in nodes:
        if isinstance(node, n.If):
            yield node.condition
        elif isinstance(node, n.Require | n.Try | n.Match):
            yield node
    for node in calls(nodes):
        if context.resolution.callee(body, node):
            yield from node.args


def _path(value: n.Expr) -> str:
    if isinstance(value, n.Field):
        return f"{_path(value.target)}.{value.name}"
    return value.name if isinstance(value, n.Name) else ""
