"""Checks of the constraints on types, such as `[max_length(80)]`, and of wire names."""

import re
from collections.abc import Iterator
from contextlib import suppress

lazy import re2  # type: ignore[import-untyped]

from somart.core.base.byte_sizes import bytes_of
from somart.core.values.scalars import SPELLINGS
lazy from somart.core.model.stored_types import StoredTypes
lazy from somart.core.validation.codecs import Codecs
lazy from somart.core.validation.mismatch import TypeMismatch

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.annotations import (
    Target,
    annotation_fix,
    annotations_of,
    meanings_of,
)
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.builtin_types import formatted_types
from ...frontend.expansion.constant_defaults import is_literal
from ...frontend.expansion.wire_notes import FILE, OF_FIELDS, OF_PARAMETERS
from ...frontend.program import Program
from ...resolve.annotations.wire_options import is_file
from ..context import CheckContext, error
from .literal_types import literal_fields, type_mismatches
from .wire_options import check_wire_options
lazy from ...resolve.stored.constant_values import NotConstant, default_of, type_problem
lazy from ...resolve.stored.runtime_types import runtime_type

_SIZED = ("String", "Bytes", "List", "Map")
_NUMBERS = tuple(name for name, scalar in SPELLINGS.items() if scalar.is_number)
_FILE_KIND = r"(?:\.[\w.]+|\w+/(?:\*|[\w.+-]+))"
_FILE_KINDS = rf"{_FILE_KIND}(?:, ?{_FILE_KIND})*"
_CONSTRAINTS: dict[str, tuple[tuple[str, ...], tuple[type[n.Node], ...]]] = {
    **dict.fromkeys(("min_length", "max_length"), (_SIZED, (n.Int,))),
    **dict.fromkeys(("ge", "gt", "le", "lt"), (_NUMBERS, (n.Int, n.Float, n.Duration))),
    "places": (("Decimal",), (n.Int,)),
    "pattern": (("String",), (n.Str,)),
    "max_size": ((FILE,), (n.Str,)),
    "accept": ((FILE,), (n.Str,)),
    **dict.fromkeys(("email", "time_zone"), (("String",), ())),
}
"""For each constraint: the types that it applies to, and the kinds of its argument."""


def check_constraints(context: CheckContext) -> Iterator[Diagnostic]:
    """Report constraints that are unknown, misplaced or contradictory, and invalid wire options."""
    reported = set()  # a shared field occurs in several records
    for cell in context.program.cells:
        for ref in context.nodes(cell):
            if not isinstance(ref, n.TypeRef):
                continue
            for constraint in ref.constraints:
                assert isinstance(ref, n.TypeRef)
                problem = _problem(context.program, constraint, ref)
                if problem is not None and constraint.span not in reported:
                    reported.add(constraint.span)
                    yield error("E460", "invalid_type", problem[0], constraint, problem[1])
    yield from () if reported else _invalid_defaults(context)
    yield from check_wire_options(context.program)


def _invalid_defaults(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the defaults that their own type rejects. They would bypass its validation."""
    nodes = [*context.nodes(cell) for cell in context.program.cells]
    params = {node.span: node for node in nodes if isinstance(node, n.Param) and node.default}
    for param in params.values():
        program = context.program
        if problem := _default_problem(param, program) or _map_problem(param, program):
            yield _invalid_default(param, problem)


def _invalid_default(param: n.Param, problem: str) -> Diagnostic:
    message = f"invalid default for '{param.name}': {problem}"
    return error("E187", "other", message, param, "change the default or the type")


def _map_problem(param: n.Param, program: Program) -> str:
    """Return why the Maps in a literal default do not fit its type, as with the Int key "010"."""
    assert param.default is not None
    has_entries = any(literal_fields(node, program) for node in walk(param.default))
    if not (has_entries and is_literal(param.default, program)):
        return ""
    if any(type_mismatches(param.type, param.default, program)):  # another check reports it
        return ""
    return type_problem(param, program)


def _default_problem(param: n.Param, program: Program) -> str:
    variant = (
        program.variants.get(param.default.name) if isinstance(param.default, n.Name) else None
    )
    if variant and param.type.name not in (variant.type_name, "Any"):
        return f"expected {param.type.name}, got {variant.type_name}"
    formats = tuple(formatted_types(program))
    parts = (one for one in walk(param.type) if isinstance(one, n.TypeRef))
    is_checked = any(part.constraints or part.name in formats for part in parts)
    if not is_checked or isinstance(param.default, n.Unit):
        return ""
    codec = Codecs(StoredTypes(formats=formats)).of(runtime_type(param.type))
    try:
        with suppress(NotConstant):  # another check reports it
            codec.accept(default_of(param, program))
    except TypeMismatch as mismatch:
        return str(mismatch)
    return ""


def _problem(program: Program, constraint: n.Property, ref: n.TypeRef) -> tuple[str, str] | None:
    """Return the message and the fix for an invalid constraint."""
    name = constraint.name
    if name in (*OF_FIELDS, *OF_PARAMETERS):
        targets = (Target.FIELD, Target.PARAMETER)
        places = [target.value for target in targets if name in annotations_of(target)]
        return f"`{name}` has no effect here", f"put it after the type of {' or '.join(places)}"
    if name not in _CONSTRAINTS:
        near = nearest(name, (*_CONSTRAINTS, *OF_FIELDS, *OF_PARAMETERS)) if len(name) > 3 else None
        fix = f"write `{near}`" if near else f"use one of {', '.join(_CONSTRAINTS)}"
        if meanings_of(name):
            fix = annotation_fix(name, Target.VALUE)
        return f"unknown constraint '{name}'", fix
    types, kinds = _CONSTRAINTS[name]
    if types == (FILE,):
        return _file_problem(program, constraint, ref)
    if ref.name not in types:
        return f"`{name}` does not apply to {ref.name}", f"use it on {', '.join(types)}"
    value = constraint.args[0] if constraint.args else None
    is_negative_count = kinds == (n.Int,) and isinstance(value, n.Int) and value.value < 0
    is_unknown_constant = isinstance(value, n.Str) and value.value and not value.parts
    fits = isinstance(value, kinds) if kinds else value is None
    if not fits or is_negative_count or is_unknown_constant:
        example = annotations_of(Target.VALUE)[name].example
        return f"invalid argument of `{name}`", f"write it like `{example}`"
    if isinstance(value, n.Str):
        return _pattern_problem(value.value)
    for other in ref.constraints:
        if _excludes(other, constraint):
            return (
                f"no value satisfies both `{other.name}` and `{name}`",
                "correct one of the bounds",
            )
    return None


def _file_problem(
    program: Program, constraint: n.Property, ref: n.TypeRef
) -> tuple[str, str] | None:
    name, example = constraint.name, annotations_of(Target.VALUE)[constraint.name].example
    if ref.args or not is_file(program, ref):
        fix = f"use it on the built-in File, as in `List<File [{example}]>`"
        return f"`{name}` does not apply to {ref.name}", fix
    match name, constraint.args:
        case "max_size", (n.Str(size),) if bytes_of(size):
            return None
        case "accept", (n.Str(kinds),) if re.fullmatch(_FILE_KINDS, kinds):
            return None
    return f"invalid argument of `{name}`", f"write it like `{example}`"


def _excludes(low: n.Property, high: n.Property) -> bool:
    match low, high:
        case (
            n.Property("min_length" | "ge" | "gt", (n.Int(a) | n.Float(a) | n.Duration(a),)),
            n.Property("max_length" | "le" | "lt", (n.Int(b) | n.Float(b) | n.Duration(b),)),
        ):
            return a >= b if low.name == "gt" or high.name == "lt" else a > b
    return False


def _pattern_problem(pattern: str) -> tuple[str, str] | None:
    options = re2.Options()
    options.log_errors = False
    try:
        re2.compile(pattern.encode(errors="replace"), options)
    except re2.error as problem:
        reason = problem.args[0].decode(errors="replace")
        return f"invalid pattern: {reason}", "use RE2 syntax, without lookarounds or backreferences"
    return None
