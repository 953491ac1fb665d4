"""Renders a handler's parameters for its method signature."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from decimal import Decimal

from somart.core.values import Variant

from ...frontend import nodes as n
from ...resolve.code.call_syntax import calls
from ...resolve.code.name_resolution import HandlerCall
from ...resolve.code.scopes import Var
from ...resolve.stored.constant_values import param_default
from ..analysis.collection_types import ANY, DECLARED, FLOAT, INT, INTS, MAP, NONE, UNIT
from ..analysis.type_inference import TypeInference
from ..naming.routines import Routine
from .literals import dict_of, literal, tuple_of
from .python_types import PythonTypes

_BRANCHING = (n.If, n.Match, n.Try)
"""Expressions for which mypy infers a specific type even when Soma's type inference does not."""


class ParameterWriter:
    """Renders method parameters, annotated with the Python equivalents of their declared types.

    A parameter is annotated as `Value` if the handler assigns to it, or if types are not enforced
    and some call passes it a value of another type.
    """

    def __init__(self, kinds: TypeInference) -> None:
        self.types = PythonTypes(kinds.routines)
        self._declarations = kinds.types.declarations
        self._assigned = kinds.variables
        self._free = (
            set() if kinds.routines.program.has.type_errors else set(_mistyped_parameters(kinds))
        )

    def annotations(self, routine: Routine) -> dict[Var, str]:
        """Return the annotation of each parameter of a handler."""
        variables = (v for v in routine.scopes.function.variables if v.origin == "param")
        params = routine.handler.params if routine.handler else ()
        found = {}
        for at, (var, param) in enumerate(zip(variables, params, strict=False)):
            free = var in self._assigned or (id(routine.body), at) in self._free
            found[var] = "Value" if free else self.types.of(self._declarations.type(param.type))
        return found

    def of(self, routine: Routine, use: Callable[[str], str], is_typed: bool = True) -> list[str]:
        """Return the parameters of a handler's method. `use` imports a name of the runtime."""
        handler, found = routine.handler, []
        assert handler is not None
        for at, (var, kind) in enumerate(self.annotations(routine).items()):
            found.append(f"{routine.names.of(var)}: {kind if is_typed else 'Value'}")
            if at >= handler.least:
                default = param_default(handler.params[at], self._declarations.program)
                found[-1] += f" = {_value_text(default, use)}"
        return found


def _value_text(value: object, use: Callable[[str], str]) -> str:
    """Return a Python expression for a constant."""
    if isinstance(value, Decimal):
        return f"{use('std')}.decimal({literal(str(value))})"
    if isinstance(value, bytes):
        return repr(value)
    if isinstance(value, Variant):
        payload = (value.items, value.fields) if value.items or value.fields else ()
        return f"{use('Variant')}{_value_text((value.type_name, value.name, *payload), use)}"
    if isinstance(value, list | tuple):
        items = [_value_text(item, use) for item in value]
        return tuple_of(items) if isinstance(value, tuple) else f"[{', '.join(items)}]"
    if isinstance(value, dict):
        return dict_of({key: _value_text(item, use) for key, item in value.items()})
    return literal(value)


def _mistyped_parameters(kinds: TypeInference) -> Iterator[tuple[int, int]]:
    """Yield `(body id, position)` for each parameter that a call passes another type to."""
    for routine in kinds.routines:
        for node in calls(routine.nodes):
            target = kinds.routines.call(routine, node)
            handler = target.body.handler if isinstance(target, HandlerCall) else None
            if handler is not None:
                for at, (arg, param) in enumerate(zip(node.args, handler.params, strict=False)):
                    if not _matches_type(kinds, routine, arg, param.type):
                        yield id(handler.body), at


def _matches_type(kinds: TypeInference, routine: Routine, arg: n.Node, wanted: n.TypeRef) -> bool:
    kind = kinds.expr(routine, arg)
    if kind in (ANY, NONE):
        mixed = isinstance(arg, n.Binary) and arg.op == "??"
        return not mixed and not isinstance(arg, _BRANCHING)
    declared = DECLARED.get(wanted.name, MAP)
    if kind == UNIT:
        return wanted.optional
    return kind == declared or (kind in INTS and declared in (INT, FLOAT))
