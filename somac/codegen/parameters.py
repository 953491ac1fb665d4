"""Renders a handler's parameters for its decorator and for its method signature."""

from __future__ import annotations

import json
from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.printer import type_text
from ..frontend.program import Program
from ..resolve.call_syntax import calls
from ..resolve.name_resolution import HandlerCall
from .collection_types import ANY, DECLARED, FLOAT, INT, INTS, MAP, NONE, UNIT
from .literals import literal, value_of
from .routines import Routine
from .type_inference import PYTHON_TYPES, TypeInference

_BRANCHING = (n.IfExpr, n.Match, n.Try)
"""Expressions for which mypy infers a specific type even when Soma's type inference does not."""


class ParameterWriter:
    """Renders method parameters, annotated with the Python equivalents of their declared types.

    Calls within a program do not convert arguments. A parameter is therefore annotated as `Value`
    if the handler assigns to it or some call passes it a value of another type.
    """

    def __init__(self, kinds: TypeInference) -> None:
        self._program = kinds.routines.program
        self._assigned = kinds.variables
        self._free = set(_mistyped_parameters(kinds))

    def of(self, routine: Routine) -> list[str]:
        """Return the parameters of a routine's method. Optional ones have a default."""
        handler = routine.handler
        variables = [v for v in routine.scopes.function.variables if v.origin == "param"]
        if handler is None:
            return [f"{routine.names.of(v)}: Value" for v in variables]
        found = []
        for at, (var, param) in enumerate(zip(variables, handler.params, strict=True)):
            free = var in self._assigned or (id(handler.body), at) in self._free
            kind = "Value" if free else python_type(param.type, self._program)
            default = f" = {default_text(param)}" if at >= handler.least else ""
            found.append(f"{routine.names.of(var)}: {kind}{default}")
        return found


def python_type(ref: n.TypeRef, program: Program) -> str:
    """Return the annotation for a declared type, or `Value` for a type that is not enforced."""
    kind = MAP if ref.name in program.records else DECLARED.get(ref.name, ANY)
    found = PYTHON_TYPES.get(kind, "Value")
    return f"{found} | None" if ref.optional and found != "Value" else found


def _mistyped_parameters(kinds: TypeInference) -> Iterator[tuple[int, int]]:
    """Yield `(body id, position)` for each parameter that a call passes another type to."""
    for routine in kinds.routines:
        for name, args, node in calls(routine.nodes):
            target = kinds.routines.call(routine, node, name, args)
            handler = target.body.handler if isinstance(target, HandlerCall) else None
            if handler is not None:
                for at, (arg, param) in enumerate(zip(args, handler.params, strict=False)):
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


def default_text(param: n.Param) -> str:
    """Return a parameter's default value as a Python expression."""
    return "None" if param.default is None else literal(value_of(param.default))


