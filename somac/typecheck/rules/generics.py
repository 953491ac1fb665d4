"""The result type of a call of a generic handler (design/compiler.md).

Such a handler is compiled once, with `Any` for its type parameters. The checker binds them from the
arguments of each call, which is safe because it has checked that the body works for every type.
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.base.limits import RECORD_DEPTH
from ...resolve.code.bodies import Body
from .. import model as t
from ..context import BodyContext
from ..conversions import action_for
from ..declarations import Declarations
from ..model import Type


def given_types(
    context: BodyContext, callee: Body, args: Sequence[n.Expr]
) -> dict[str, list[Type]]:
    """Return the types that the arguments of a call give each type parameter."""
    return _bind(context, callee, args)[0].given


def unconverted_record(declarations: Declarations, given: list[Type]) -> Type | None:
    """Return the record to which some of these would be converted, if a handler declared it."""
    options = [*kind.options for kind in given]
    for record in (option for option in options if option.kind == "Record"):
        wanted = declarations.type(n.TypeRef(record.name, optional=True))
        fits = not any(declarations.misfit(kind, wanted) for kind in given)
        if fits and any(action_for(declarations, kind, wanted) for kind in given):
            return wanted.present
    items = [option.item for option in options if option.item]
    return unconverted_record(declarations, items) if items else None


def _bind(
    context: BodyContext, callee: Body, args: Sequence[n.Expr]
) -> tuple[_Binding, n.Expr | None]:
    """Return the binding, and the argument that conflicts with the earlier ones, if any."""
    handler, generic = callee.handler, context.signatures.generic
    assert handler is not None
    binding = _Binding(generic, context.declarations)
    for argument, declared in zip(args, generic.accepted(handler), strict=False):
        binding.match(declared, t.detached(context.type(argument)))
        if binding.conflict:
            return binding, argument
    return binding, None


def generic_result(context: BodyContext, callee: Body, args: Sequence[n.Expr]) -> Type:
    """Return the result type with the types that the arguments give its parameters."""
    handler, generic = callee.handler, context.signatures.generic
    assert handler is not None
    binding, conflicting = _bind(context, callee, args)
    if conflicting is not None:
        fix = "pass values of one type, or declare another type parameter"
        return context.reject(conflicting, f"in '{handler.name}', {binding.conflict}", fix)
    omitted = handler.params[len(args) :]
    for param in (x for x in omitted if x.default not in (None, n.Unit(), n.ListLit(()))):
        binding.match(generic.type(param.type), t.ANY)
    if id(callee.root) in context.signatures.unchecked:
        binding.types.clear()
    declared = handler.response or handler.returns
    inferred = context.signatures.generic_results.get(id(callee.root), t.ANY)
    return binding.applied(generic.type(declared) if declared else inferred)


def variables(generic: Declarations, declared: Type) -> set[str]:
    """Return the type parameters in a type, however deep inside."""
    pending, records, names = [declared], set(), set()
    while pending:
        kind = pending.pop()
        if kind.kind == "Variable":
            names.add(kind.name)
        elif kind.kind != "Record" or kind.name not in records:
            records.add(kind.name)
            pending += filter(None, (kind.item, *kind.parts, *kind.members))
            pending += (generic.fields(kind) or {}).values()
    return names


class _Binding:
    """The `types` of the type parameters in one call."""

    def __init__(self, generic: Declarations, callers: Declarations) -> None:
        self._generic, self._callers = generic, callers
        self._matched: set[tuple[str, str]] = set()  # records may be recursive
        self.types: dict[str, Type] = {}
        self.given: dict[str, list[Type]] = {}  # those that were joined for each
        self.conflict = ""

    def match(self, declared: Type, given: Type) -> None:
        if given.kind == "Never" or (given.kind == "Unit" and declared.absence):
            return
        if declared.kind == "Variable":
            self._bind(declared.name, given.present if declared.absence else given)
        elif names := variables(self._generic, declared):
            for option in given.options:
                parts = self._parts(declared, option)
                if parts is None:
                    for name in names:
                        self._bind(name, t.ANY)
                for part in parts or ():
                    self.match(*part)

    def _parts(self, declared: Type, given: Type) -> list[tuple[Type, Type]] | None:
        """Pair the parts of two types. Return None if those of the `given` one are unknown."""
        fields, values = self._generic.fields(declared), self._callers.fields(given)
        if declared.is_response:
            return list(zip(declared.parts, given.parts, strict=False)) or None
        if fields is None:
            items = [given.element] if values is None else values.values()
            return [(declared.element, item) for item in items]
        if given.kind == "Record":
            if (declared.name, given.name) in self._matched:
                return []
            self._matched.add((declared.name, given.name))
        return None if values is None else [(fields[x], values[x]) for x in fields if x in values]

    def _bind(self, name: str, given: Type) -> None:
        self.given.setdefault(name, []).append(given)
        earlier = self.types.get(name, t.NEVER)
        both = self.types[name] = t.join(earlier, given)
        is_wider = len(both.options) > max(len(earlier.options), len(given.options))
        if is_wider and any(option.kind not in t.MAPS for option in both.options):
            self.conflict = f"{name} cannot be both {earlier} and {given}"

    def applied(self, declared: Type, records: tuple[str, ...] = ()) -> Type:
        """Return a type with its parameters replaced. `records` are those around it."""
        if not variables(self._generic, declared):
            return declared
        if declared.kind == "Variable":
            result = self.types.get(declared.name, t.ANY)
        elif declared.is_response and declared.parts:
            result = t.response_of(self.applied(declared.parts[0], records))
        elif declared.members:
            result = t.join_all(self.applied(member, records) for member in declared.members)
        elif declared.parts:
            result = t.tuple_of(self.applied(part, records) for part in declared.parts)
        elif declared.fields:
            own = {name: self.applied(kind, records) for name, kind in declared.fields.items()}
            result = t.shape(own, name=declared.name)
        elif (fields := self._generic.fields(declared)) is None:
            result = declared._replace(item=self.applied(declared.element, records), ref=None)
        elif declared.name in records or len(records) > RECORD_DEPTH:
            result = t.ANY
        else:
            inside = (*records, declared.name)
            result = t.shape({name: self.applied(kind, inside) for name, kind in fields.items()})
        result = result._replace(omissible=declared.omissible, owner=declared.owner)
        return result.optional() if declared.absence and not result.dynamic else result
