"""Checks the arguments of a builtin against its signatures in `builtin_table.py`."""

import re
from collections.abc import Sequence
from itertools import pairwise, permutations
from typing import NamedTuple

from somart.core.values.scalars import PRIMITIVES

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtin_signatures import (
    FIELD_NAME,
    PLAIN_STRING,
    UNIT,
    Parameter,
    Signature,
    kinds_in,
)
from ...frontend.catalogue.builtins import BUILTINS, Builtin
from ...frontend.source import Span
from ...frontend.text_edits import Edit
from .. import model as t
from ..context import BodyContext, quoted
from ..declarations import conversion
from ..findings import ARGUMENT_AS_TEXT, UNUSABLE_ARGUMENT
from ..model import Type

_FILE_FIELDS = {"name", "content_type", "content"}
_UPLOAD_FIELDS = {"content", "text", "base64"}  # any one of them is enough
_PHRASES = {"Number": "a number", "Int": "an Int", "Bytes": "Bytes", "Lambda": "a lambda"}
_INSTEAD_OF_LAMBDA = {
    "distinct": "write `map(…) |> distinct()` for the values, or `group_by(…)` for their rows",
    "contains": "write `any(items, …)`",
    "index_of": "write `enumerate(items) |> find(…)`",
    "join": "write `map(…) |> join(separator)`",
    "sort": 'write `sort_by(items, item => …)`, whose lambda returns a key; "desc" may follow',
    "min": "write `min_by(items, item => …)`",
    "max": "write `max_by(items, item => …)`",
}
_MOST_REORDERED = 4  # longer calls have too many orders to try


def check_arguments(
    context: BodyContext, builtin: Builtin, args: Sequence[n.Expr], applies_lambda: bool
) -> bool:
    """Report the arguments that have the wrong type, and return False at the first error.

    With `applies_lambda`, the last argument is a lambda, which is typed afterwards.
    """
    if builtin.name == "new_form" and len(args) > 1 and _is_type(args[1]):
        args = (args[1], args[0], *args[2:])  # the loader has exchanged them
    if applies_lambda:
        signature, args = builtin.signatures[0], args[:-1]
    elif builtin.signatures:
        signature = _closest_signature(context, builtin, args)
    else:
        return True  # it is unsupported, or only the compiler writes it
    is_declared = any(context.type(argument).declared for argument in args)
    for position, argument in enumerate(args):
        parameter = signature.parameter(position)
        if parameter is None or parameter.is_any:
            continue
        label = _label(builtin, position, argument)
        if _needs_value(parameter):
            context.present(argument, label)
        is_unit = context.type(argument).kind == "Unit"
        if not (is_declared or is_unit or _is_converted(context, parameter)):
            continue
        if _fits(context, parameter, argument):
            if parameter.leniency == "as":
                _check_conversion(context, builtin, parameter, argument, label)
            elif parameter.item_type:
                _check_items(context, parameter, argument, label)
            continue
        remedy = _remedy(context, builtin, args, applies_lambda)
        remedy = remedy or _Remedy(_fix(context, parameter, argument))
        if not _was_accepted(parameter, _given_type(context, argument)):
            _reject(context, parameter, argument, label, remedy)
            return False
        _report_unusable(context, parameter, argument, label, remedy)
    return True


class _Remedy(NamedTuple):
    """The fix for an argument of the wrong type, with its edits if it is certain."""

    fix: str
    edits: tuple[Edit, ...] = ()


def _remedy(
    context: BodyContext, builtin: Builtin, args: Sequence[n.Expr], applies_lambda: bool
) -> _Remedy | None:
    """Return the fix for a call as a whole: another builtin, or another order of the arguments."""
    has_lambda = any(context.type(argument).kind == "Lambda" for argument in args)
    if has_lambda and builtin.name in _INSTEAD_OF_LAMBDA:
        return _Remedy(_INSTEAD_OF_LAMBDA[builtin.name])
    is_written = all(a.span.end < b.span.start for a, b in pairwise(args))  # and not sugar
    # A dynamic value fits anywhere, so it would make any order look right.
    is_typed = not any(context.type(argument).dynamic for argument in args)
    if len(args) > _MOST_REORDERED or not (is_written and is_typed):
        return None
    orders = [order for order in permutations(args) if _all_fit(context, builtin, order)]
    if not orders:
        return None
    listed = ", ".join(map(quoted, orders[0])) + (", …" if applies_lambda else "")
    fix = f"reorder the arguments: `{builtin.name}({listed})`"
    moves = [
        (old.span, new.span) for old, new in zip(args, orders[0], strict=True) if old is not new
    ]
    is_certain = len(orders) == 1 and all(_is_listed(old) for old, _ in moves)
    if not is_certain:
        return _Remedy(fix)
    return _Remedy(fix, tuple(Edit(old.start, old.end, new.text) for old, new in moves))


def _is_listed(argument: Span) -> bool:
    """Return whether an argument stands between a call's commas, unlike one that is piped."""
    text = argument.source.text
    before, after = text[: argument.start].rstrip(), text[argument.end :].lstrip()
    return before.endswith(("(", ",")) and after.startswith((",", ")"))


def _all_fit(context: BodyContext, builtin: Builtin, args: Sequence[n.Expr]) -> bool:
    """Return whether each argument has its parameter's own type, and is not only converted."""
    signature = _closest_signature(context, builtin, args)
    for position, argument in enumerate(args):
        parameter = signature.parameter(position)
        if parameter is None or not _fits(context, parameter._replace(leniency=""), argument):
            return False
    return True


def _closest_signature(context: BodyContext, builtin: Builtin, args: Sequence[n.Expr]) -> Signature:
    """Return the signature that takes this many arguments, and fits most of the leading ones."""
    if len(builtin.signatures) == 1:
        return builtin.signatures[0]

    def closeness(signature: Signature) -> tuple[bool, int, int]:
        fitting = 0
        untested = 0
        for position, argument in enumerate(args):
            parameter = signature.parameter(position)
            if parameter is None or not _fits(context, parameter, argument):
                break
            fitting += 1
            given = context.type(argument)
            if (given.absence or given.kind == "Unit") and _needs_value(parameter):
                untested += 1
        return signature.takes(len(args)), fitting, -untested

    return max(builtin.signatures, key=closeness)


def _needs_value(parameter: Parameter) -> bool:
    """Return whether an optional argument must have been tested."""
    return not (parameter.leniency or parameter.is_any or UNIT in kinds_in(parameter.type))


def _label(builtin: Builtin, position: int, argument: n.Expr) -> str:
    is_spread = argument.span.source.text.endswith("...", 0, argument.span.start)
    if is_spread:
        return "the value after `...`"
    return f"argument {position + 1} of `{builtin.name}`"


def _fits(context: BodyContext, parameter: Parameter, argument: n.Expr) -> bool:
    """Return whether a parameter takes an argument. The caller reports an untested optional."""
    given = context.type(argument)
    if parameter.is_any or given.dynamic:
        return True
    if parameter.leniency == "as":
        return not (parameter.type == FIELD_NAME and given.kind == "Lambda")
    accepted = kinds_in(parameter.type)
    if given.kind == "Unit":
        return UNIT in accepted or parameter.leniency != "maybe"
    if _is_type(argument):
        return "Type" in accepted or PLAIN_STRING in accepted
    if _is_time_call(argument) and "DateTime" in accepted:
        return True
    members = [_kinds(context, member) for member in given.options]
    tolerated = kinds_in(parameter.tolerated)
    if parameter.leniency == "maybe" or given.kind in tolerated:
        members += ({kind} for kind in _kinds_at_run_time(context, given, accepted))
    if not any(kinds & accepted for kinds in members):
        return False
    if parameter.leniency == "maybe":
        return True
    return all(kinds & (accepted | tolerated) for kinds in members)


def _kinds_at_run_time(context: BodyContext, given: Type, accepted: frozenset[str]) -> set[str]:
    """Return the accepted kinds that a value may turn out to have, besides those of its type."""
    if any(member.kind == "Variable" for member in given.options):
        return set(accepted)
    kinds = {UNIT} if given.absence else set()
    # An exact quotient of Ints is an Int.
    if given.kind == "Float" and given.inexact:
        kinds.add("Int")
    return kinds & accepted


def _kinds(context: BodyContext, given: Type) -> set[str]:
    """Return the kinds of values, as `builtin_signatures.TYPES` names them, that a type has."""
    if given.kind == "String":
        return {given.format or PLAIN_STRING}
    if given.kind not in t.MAPS:
        return {given.kind}
    kinds = {"Map"}
    fields = context.declarations.fields(given)
    if fields is None or fields.keys() >= _FILE_FIELDS:
        kinds.add("File")
    if fields is None or fields.keys() & _UPLOAD_FIELDS:
        kinds.add("Upload")
    return kinds


def _is_type(argument: n.Expr) -> bool:
    return isinstance(argument, n.Str) and argument.type is not None


def _is_time_call(node: n.Expr) -> bool:
    """Return whether a call gives a time, even if the program has its own type of that name."""
    if not isinstance(node, n.Call) or node.name not in BUILTINS:
        return False
    forms = BUILTINS[node.name].signatures[:1]
    return any(form.result in ("Date", "DateTime", "Date | DateTime") for form in forms)


def _is_converted(context: BodyContext, parameter: Parameter) -> bool:
    return parameter.leniency == "as"


def _check_conversion(
    context: BodyContext, builtin: Builtin, parameter: Parameter, argument: n.Expr, label: str
) -> None:
    """Report a value that a parameter takes only by printing it, such as a lambda as a name."""
    given, accepted = context.type(argument), kinds_in(parameter.type)
    if given.dynamic or not _is_converted(context, parameter):
        return
    is_tuple = bool(given.kind == "List" and given.parts)
    if given.kind == "Unit":
        fits = UNIT in accepted
    else:
        kinds = {*_kinds(context, member) for member in given.options}
        fits = bool(kinds & {*accepted, "Variable"}) or (is_tuple and "Tuple" in accepted)
    if fits and given.kind == "List" and parameter.item_type and not is_tuple:
        fits = given.element.kind not in (*t.MAPS, "Lambda")
    if fits:
        return
    outcome = "is used as text" if PLAIN_STRING in accepted else "is ignored"
    fix = f"pass {_phrase(parameter)} as `{parameter.name}`"
    edits: tuple[Edit, ...] = ()
    if given.kind == "Lambda":
        outcome = "is not called"
        fix = _INSTEAD_OF_LAMBDA.get(builtin.name, "pass a value in place of the lambda")
    elif given.kind == "List" and builtin.name in ("select", "sse"):
        fix = "pass each name as an argument of its own"
        span = argument.span
        if isinstance(argument, n.ListLit) and argument.items and span.text.startswith("["):
            edits = (Edit(span.start, span.end, span.text[1:-1]),)
    elif PLAIN_STRING in accepted:
        fix += ", or convert it on purpose with `to_string`, `to_json` or `join`"
    message = f"{label}: a value of type {given} {outcome} here"
    context.trap(ARGUMENT_AS_TEXT, argument, given, message, fix, edits=edits)


def _check_items(context: BodyContext, parameter: Parameter, argument: n.Expr, label: str) -> None:
    """Report a List whose items cannot have the parameter's item type."""
    given = context.type(argument).present
    item, accepted = given.element.present, kinds_in(parameter.item_type)
    if given.kind != "List" or item.dynamic or item.kind == "Variable":
        return
    if any(_kinds(context, member) & accepted for member in item.options):
        return
    message = f"{label}: expected List<{parameter.item_type}>, got {given}"
    fix = "convert the items with `map`"
    if PLAIN_STRING in accepted:
        fix += ", as in `map(x => to_string(x))`"
    message += ", which fails unless it is empty"
    _report_failure(context, argument, given, message, _Remedy(fix))


def _reject(
    context: BodyContext, parameter: Parameter, argument: n.Expr, label: str, remedy: _Remedy
) -> None:
    given = _given_type(context, argument)
    message = f"{label}: expected {_phrase(parameter)}, got {given}"
    context.reject(argument, message, remedy.fix, *remedy.edits)


def _report_unusable(
    context: BodyContext, parameter: Parameter, argument: n.Expr, label: str, remedy: _Remedy
) -> None:
    """Report an argument with which the call always fails."""
    if context.body.cell.kind == "test" and is_caught(context, argument):
        return  # tests provoke errors on purpose
    given = _given_type(context, argument)
    message = f"{label}: expected {_phrase(parameter)}, got {given}, so the call fails"
    _report_failure(context, argument, given, message, remedy)


def _report_failure(
    context: BodyContext, argument: n.Expr, given: Type, message: str, remedy: _Remedy
) -> None:
    context.trap(UNUSABLE_ARGUMENT, argument, given, message, remedy.fix, edits=remedy.edits)


def _given_type(context: BodyContext, argument: n.Expr) -> Type:
    given = context.type(argument)
    return given if given.kind == "Unit" else given.present


def _was_accepted(parameter: Parameter, given: Type) -> bool:
    """Return whether released versions let this type pass, although it does not fit."""
    kinds = kinds_in(parameter.type) | kinds_in(parameter.tolerated)
    is_string = given.kind == "String" and PLAIN_STRING in kinds
    return bool(parameter.leniency) or is_string or given.kind in kinds


def is_caught(context: BodyContext, argument: n.Node) -> bool:
    """Return whether an expression is inside a `try`."""
    attempts = (node for node in context.resolution.nodes(context.body) if isinstance(node, n.Try))
    return any(node is argument for attempt in attempts for node in walk(attempt))


def _phrase(parameter: Parameter) -> str:
    """Return a parameter's type in words, such as "a List, a String or Bytes"."""
    names = parameter.documented_type.removesuffix("?").removesuffix(f" | {UNIT}")
    names = re.sub("<.*>", "", names)
    *others, last = (_PHRASES.get(name, f"a {name}") for name in names.split(" | "))
    return f"{', '.join(others)} or {last}" if others else last


def _fix(context: BodyContext, parameter: Parameter, argument: n.Expr) -> str:
    given, accepted = _given_type(context, argument), kinds_in(parameter.type)
    if given.kind == "Variant" and FIELD_NAME in parameter.type:
        # `to_string` would give the name of the variant, which is no field.
        variant = next(iter(context.declarations.program.sums[given.name]))
        return f'choose the field with `match {quoted(argument)} {{ {variant} -> "…" … }}`'
    if given.kind == "Variant" and accepted >= kinds_in("String"):
        return "use a String, or convert the variant with `to_string(…)`"
    if given.kind == "Decimal" and "Float" in accepted:
        return "convert the Decimal with `to_float(…)`"
    if given.kind == "Unit" or given.format or parameter.type == "Lambda":
        return f"pass {_phrase(parameter)} as `{parameter.name}`"
    first = parameter.documented_type.split(" | ")[0].removesuffix("?").partition("<")[0]
    name = "Int" if first == "Number" else first
    # Only scalars have conversions. Of any other type, the fix shows just the name.
    wanted = next((Type(kind) for kind in PRIMITIVES if kind == name), Type("Record", name))
    return conversion(given, wanted)
