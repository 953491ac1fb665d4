"""Renders a handler's parameters for its method signature."""

from collections.abc import Callable
from decimal import Decimal

from somart.core.values import Variant

from ...resolve.code.scopes import Var
from ...resolve.stored.constant_values import param_default
from ..analysis.checked_types import CheckedTypes
from ..naming.routines import Routine
from .literals import dict_of, literal, tuple_of
from .python_types import PythonTypes


class ParameterWriter:
    """Renders method parameters, annotated with the Python equivalents of their declared types.

    A parameter is annotated as `Value` if the handler assigns to it, or if types are not enforced
    and some call passes it a value of another type.
    """

    def __init__(self, kinds: CheckedTypes) -> None:
        self.types = PythonTypes(kinds.routines)
        self._declarations = kinds.types.declarations

    def annotations(self, routine: Routine) -> dict[Var, str]:
        """Return the annotation of each parameter of a handler."""
        variables = (v for v in routine.scopes.function.variables if v.origin == "param")
        params = routine.handler.params if routine.handler else ()
        found = {}
        for var, param in zip(variables, params, strict=False):
            is_assigned = var.writes > 1
            found[var] = (
                "Value" if is_assigned else self.types.of(self._declarations.type(param.type))
            )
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
