"""The result type of a call of a generic handler (design/compiler.md).

Such a handler is compiled once, with `Any` for its type parameters. The checker binds them from the
arguments of each call, which is safe because it has checked that the body works for every type.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ...frontend import nodes as n
from ...frontend.base.limits import RECORD_DEPTH
from ...resolve.code.bodies import Body
from .. import model as t
from ..context import BodyContext
from ..declarations import Declarations
from ..model import Type


def bound_types(context: BodyContext, callee: Body, args: Sequence[n.Expr]) -> dict[str, Type]:
    """Return the types that the arguments of a call give the type parameters."""
    return _bind(context, callee, args, _ExactBinding)[0].types


def exact_result(context: BodyContext, callee: Body, args: Sequence[n.Expr]) -> Type:
    """Return the result type that the handler would declare if it were written for one call."""
    assert callee.handler is not None
    declared = context.signatures.generic.type(callee.handler.response or callee.handler.returns)
    return _bind(context, callee, args, _ExactBinding)[0].applied(declared)


def _bind(
    context: BodyContext, callee: Body, args: Sequence[n.Expr], binding_class: type[_Binding]
) -> tuple[_Binding, n.Expr | None]:
    """Return the binding, and the argument that conflicts with the earlier ones, if any."""
    handler, generic = callee.handler, context.signatures.generic
    assert handler is not None
    binding = binding_class(generic, context.declarations)
    for argument, declared in zip(args, generic.accepted(handler), strict=False):
        binding.match(declared, t.detached(context.type(argument)))
        if binding.conflict:
            return binding, argument
    return binding, None


def generic_result(context: BodyContext, callee: Body, args: Sequence[n.Expr]) -> Type:
    """Return the declared result type with the types that the arguments give its parameters."""
    handler, generic = callee.handler, context.signatures.generic
    assert handler is not None
    binding, conflicting = _bind(context, callee, args, _Binding)
    if conflicting is not None:
        fix = "pass values of one type, or declare another type parameter"
        return context.reject(conflicting, f"in '{handler.name}', {binding.conflict}", fix)
    omitted = handler.params[len(args) :]
    for param in (x for x in omitted if x.default not in (None, n.Unit(), n.ListLit(()))):
        binding.match(generic.type(param.type), t.ANY)
    if id(callee.root) in context.signatures.unchecked:
        binding.types.clear()
    return binding.applied(generic.type(handler.response or handler.returns))


def key_variable(ref: n.TypeRef | None) -> str | None:
    """Return the `K` of `Map<K, V>`, if that is a type parameter."""
    return ref.args[0].variable if ref and ref.name == "Map" and len(ref.args) == 2 else None


def has_int_key_variable(ref: n.TypeRef | None, bound: Mapping[str, Type]) -> bool:
    """Return whether a type is a `Map<K, V>` whose `K` is bound to Int."""
    return bound.get(key_variable(ref) or "", t.ANY).kind == "Int"


def variables(generic: Declarations, declared: Type, with_keys: bool = False) -> set[str]:
    """Return the type parameters in a type, however deep inside. Keys count only `with_keys`."""
    pending, records, names = [declared], set(), set()
    while pending:
        kind = pending.pop()
        if with_keys and (key := key_variable(kind.ref)):
            names.add(key)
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
        self.conflict = ""

    def _variables(self, declared: Type) -> set[str]:
        return variables(self._generic, declared)

    def match(self, declared: Type, given: Type) -> None:
        if given.kind == "Never" or (given.kind == "Unit" and declared.absence):
            return
        if declared.kind == "Variable":
            self._bind(declared.name, given.present if declared.absence else given)
        elif names := self._variables(declared):
            for option in given.options:
                parts = self._parts(declared, option)
                if parts is None:
                    self.types |= dict.fromkeys(names, t.untyped(option, option.element))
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
        earlier = self.types.get(name, t.NEVER)
        both = self.types[name] = t.join(earlier, given)
        is_wider = len(both.options) > max(len(earlier.options), len(given.options))
        if is_wider and any(option.kind not in t.MAPS for option in both.options):
            self.conflict = f"{name} cannot be both {earlier} and {given}"

    def applied(self, declared: Type, records: tuple[str, ...] = ()) -> Type:
        """Return a type with its parameters replaced. `records` are those around it."""
        if not self._variables(declared):
            return declared
        if declared.kind == "Variable":
            result = self.types.get(declared.name, t.ANY)
        elif declared.is_response:
            result = t.response_of(self.applied(declared.parts[0], records))
        elif (fields := self._generic.fields(declared)) is None:
            result = declared._replace(item=self.applied(declared.element, records), ref=None)
        elif declared.name in records or len(records) > RECORD_DEPTH:
            result = t.CUT_OFF
        else:
            inside = (*records, declared.name)
            result = t.shape({name: self.applied(kind, inside) for name, kind in fields.items()})
        result = result._replace(omissible=declared.omissible, owner=declared.owner)
        return result.optional() if declared.absence and not result.dynamic else result


class _ExactBinding(_Binding):
    """Also binds the `K` of `Map<K, V>`, for `lost_types.py`.

    Calls are not compiled with it, because released programs use such keys as Strings.
    """

    def _variables(self, declared: Type) -> set[str]:
        return variables(self._generic, declared, with_keys=True)

    def match(self, declared: Type, given: Type) -> None:
        if given.key is not None and (name := key_variable(declared.ref)):
            self.types.setdefault(name, given.key)
        super().match(declared, given)

    def applied(self, declared: Type, records: tuple[str, ...] = ()) -> Type:
        result = super().applied(declared, records)
        has_int_keys = has_int_key_variable(declared.ref, self.types)
        return result._replace(key=t.INT) if has_int_keys else result
