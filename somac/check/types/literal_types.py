"""Checks of literals against declared types.

Only definite mismatches are reported. A computed value may have any type.
"""

from collections.abc import Iterator, Sequence

from somart.core.values.scalars import JSON_NATIVE

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program, tracked
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import written_entries
from ...typecheck import model as t
from ...typecheck.declarations import Declarations, Misfit
from ...typecheck.model import Kind, Type
from ..context import CheckContext, findings_in

BUILT_IN = frozenset({*JSON_NATIVE, "List", "Map"})
_LITERALS: dict[type[n.Node], Kind] = {**n.SCALAR_LITERAL_TYPES, n.ListLit: "List", n.Unit: "Unit"}


class LiteralTypes(Declarations):
    """The type checker's rules, restricted to the types that have literals."""

    def type(self, ref: n.TypeRef | None) -> Type:
        is_checked = ref is not None and (ref.name in BUILT_IN or ref.name in self.program.records)
        return super().type(ref) if is_checked else t.ANY

    def misfits(self, value: n.Node, wanted: Type, prefix: str = "") -> Iterator[Misfit]:
        """Yield every part of a literal that does not fit `wanted`, each with its `origin`."""
        fields = literal_fields(value, self.program)
        if fields is not None and wanted.kind == "Record":
            for key, inner in dict(fields).items():
                declared = self._fields[wanted.name].get(key, t.ANY)
                yield from self.misfits(inner, declared, f"field '{key}' of '{wanted.name}': ")
            keys = {key: t.ANY._replace(origin=inner.span) for key, inner in fields}
            yield from self.field_misfits(
                Type("Shape", fields=keys, origin=value.span), wanted.name
            )
        elif isinstance(value, n.ListLit) and wanted.kind == "List":
            for item in value.items:
                yield from self.misfits(item, wanted.element)
        else:
            kind: Kind = "Map" if fields is not None else _LITERALS.get(type(value), "Any")
            if misfit := self.misfit(Type(kind), wanted):
                yield misfit._replace(problem=prefix + misfit.problem, origin=value.span)


@tracked
def _literal_types(program: Program) -> LiteralTypes:
    return LiteralTypes(program)


def type_mismatches(wanted: n.TypeRef, value: n.Node, program: Program) -> Iterator[Misfit]:
    """Yield the parts of `value` that definitely do not match the type `wanted`."""
    types = _literal_types(program)
    return types.misfits(value, types.type(wanted))


def literal_fields(value: n.Node, program: Program) -> Sequence[tuple[str, n.Node]] | None:
    """Return the fields of a Map literal (`Order { id: 1 }` or `{ id: 1 }`), or None."""
    if isinstance(value, n.Record):
        return None if value.name in program.variants else value.fields
    if not isinstance(value, n.MapLit):
        return None
    named = [(name, part) for name, part in written_entries(value) if name is not None]
    return named if len(named) == len(value.entries) else None


def check_values(context: CheckContext) -> Iterator[Diagnostic]:
    """Report record literals with wrong fields, including Maps written to a slot of records."""
    if not context.program.records:
        return
    yield from findings_in(context, _check_literals)


def _check_literals(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    reported = set()
    for wanted, value in _expected(context, body):
        for problem, fix, span, _ in type_mismatches(wanted, value, context.program):
            if span not in reported:
                reported.add(span)
                yield Diagnostic("E186", Severity.ERROR, problem, span, "other", fix=fix)


def _expected(context: CheckContext, body: Body) -> Iterator[tuple[n.TypeRef, n.Node]]:
    """Yield each value in `body` that has a declared record type, together with that type."""
    records = context.program.records
    for node in context.resolution.nodes(body):
        if isinstance(node, n.Record) and node.name in records:
            if node.name not in context.program.variants:
                yield n.TypeRef(node.name), node
        elif (use := context.effects.at(body, node)) and use.slot and use.name in ("set", "append"):
            wanted = use.slot[1].type.args
            if use.args and wanted and wanted[-1].name in records:
                yield wanted[-1], use.args[-1]
