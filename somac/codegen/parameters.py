"""The parameters of a handler: in its decorator, and in the signature of its method."""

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
"""Python infers a type of their own for what these yield, where the language knows none."""


class ParameterWriter:
    """Writes the parameters of a program's methods, with their declared types as Python has them.

    Inside of a program types convert nothing: a parameter that the handler assigns, or that a call
    in the program fills with something else, may hold any `Value`, and says so.
    """

    def __init__(self, kinds: TypeInference) -> None:
        self._program = kinds.routines.program
        self._assigned = kinds.variables
        self._free = set(_mistyped_parameters(kinds))

    def of(self, routine: Routine) -> list[str]:
        """Those of a handler's method. What a call may leave out has a default."""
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
    """A declared type as an annotation; `Value` for what is documentation."""
    kind = MAP if ref.name in program.records else DECLARED.get(ref.name, ANY)
    found = PYTHON_TYPES.get(kind, "Value")
    return f"{found} | None" if ref.optional and found != "Value" else found


def _mistyped_parameters(kinds: TypeInference) -> Iterator[tuple[int, int]]:
    """Parameters, by their handler's body and place, that calls fill with another kind."""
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
    """What a parameter is where a call leaves it out, as Python."""
    return "None" if param.default is None else literal(value_of(param.default))


def declared_text(param: n.Param) -> str:
    """A parameter as the runtime reads it: as written, but with its default as JSON."""
    found = f"{param.name}: {type_text(param.type)}"
    if param.default is None:
        return found
    value = getattr(param.default, "milliseconds", None)
    value = getattr(param.default, "value", None) if value is None else value
    return f"{found} = {json.dumps(value)}"
