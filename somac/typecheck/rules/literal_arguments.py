"""Reports literal patterns, formats, zones and options with which a builtin cannot work.

    format_time(at, "Berlin")    →    unknown time zone 'Berlin' (did you mean 'Europe/Berlin'?)

Code generation reads the same findings, so that such a failure is not blamed on a client.
"""

import re
from collections.abc import Sequence
from typing import Any

from somart.core.base.lazy_pattern import lazy_pattern

from ...frontend import nodes as n
from ...frontend.expansion.time_formats import TAKE_TIME_FORMAT
from ...frontend.text_edits import Edit
from ...resolve.code.call_syntax import is_plain, options
from ..context import BodyContext, quoted
from ..findings import INVALID_LITERAL
from .builtin_arguments import is_caught
from .literal_parsers import COMPUTED, PARSERS, literal_problem

_DAY_MS = 86_400_000
_LOCAL_TIME = lazy_pattern(r"[T ]\d\d:\d\d(:\d\d)?$")
_LOOKAROUND = lazy_pattern(r"(?<!\\)\(\?<?[=!]")
_FOREIGN_UNIT = lazy_pattern(r" ?\w")  # the rest of `6months`
_FOREIGN_FORMAT = lazy_pattern(r"(?i)yy|hh|h:mm|mm:ss|mmm|ddd|eee|mm\W*dd|dd\W*mm")
_TIME_FIELD = lazy_pattern(r"([A-SU-Za-z])\1*")  # a `T` stands for itself
_MINUTES = lazy_pattern(r"(?i)(?<=h)(:?)mm|mm(?=:ss)")
_TIME_CODES = {
    **{"yyyy": "%Y", "yy": "%y", "mmmm": "%B", "mmm": "%b", "mm": "%m", "dd": "%d", "d": "%-d"},
    **{"dddd": "%A", "ddd": "%a", "eeee": "%A", "eee": "%a"},
    **{"hh": "%H", "h": "%-H", "nn": "%M", "ss": "%S", "a": "%p"},
}
"""The codes for the fields of a format such as "YYYY-MM-DD", in which `nn` is the minute."""


def check_literals(context: BodyContext, name: str, args: Sequence[n.Expr]) -> None:
    """Report the first literal argument of the builtin `name` that its parser rejects."""
    if name not in PARSERS:
        return
    values = [_value(context, argument) for argument in args]
    match args:
        case [_, n.Duration(ms) as amount, *_] if name in ("add_days", "add_months") and ms:
            message = f"`{name}` takes a count, but this duration is the number {ms}"
            _report(context, amount, message, "write the number without a unit", [])
        case [n.Str(parts=(_, *_, str(end))) as text] if name == "datetime":
            if _LOCAL_TIME.search(end):
                fix = 'add a zone, as in `datetime(…, "Europe/Berlin")`'
                _report(context, text, "this time has no offset, so the call fails", fix, [])
        case [_, n.Str() as pattern, *_] if name.startswith("regex_"):
            sample = "".join(part if isinstance(part, str) else "…" for part in pattern.parts)
            if _LOOKAROUND.search(sample):  # no interpolated value makes it valid
                values[1] = sample
    if (problem := literal_problem(name, values)) is None:
        return
    position, message = problem
    argument = args[position]
    fix = f"correct the value; `soma explain {name}` describes the parameters"
    edits: list[Edit] = []
    written = str(values[position])
    if name in TAKE_TIME_FORMAT and position == 1 and "%" in written:
        fix, edits = _time_format_fix(name, args, position, written, written)
    elif name in TAKE_TIME_FORMAT and "%" not in written and _FOREIGN_FORMAT.search(written):
        message = f'{name}: the format "{written}" has no codes such as %Y-%m-%d'
        if position and (coded := _with_time_codes(name, written)):
            fix, edits = _time_format_fix(name, args, position, written, coded)
    _report(context, argument, message, fix, edits)


def _with_time_codes(name: str, written: str) -> str | None:
    """Return "%d/%m/%Y" for "DD/MM/YYYY", or None if a field has no code."""
    # People write both the month and the minute in either case, so the position decides.
    text = _MINUTES.sub(r"\1nn", written.replace("'T'", "T"))
    fields = {field[0].lower() for field in _TIME_FIELD.finditer(text)}
    if not fields <= _TIME_CODES.keys():
        return None
    pattern = _TIME_FIELD.sub(lambda field: _TIME_CODES[field[0].lower()], text)
    if "a" in fields:  # the hours have AM or PM
        pattern = pattern.replace("H", "I")
    return pattern.replace("%-", "%") if name == "parse_time" else pattern


def _time_format_fix(
    name: str, args: Sequence[n.Expr], position: int, written: str, pattern: str
) -> tuple[str, list[Edit]]:
    """Return the fix and the edits that pass `pattern` in place of an argument, after the zone."""
    span, literal = args[position].span, f'"{pattern}"'
    is_literal = span.text == f'"{written}"'
    if len(args) == 2 and pattern == written:  # only a literal format may omit the zone
        fix = f'the zone comes before the format: `{name}(…, "UTC", {literal})`'
        return fix, [Edit(span.start, span.start, '"UTC", ')]
    if len(args) == 2 or position == 2:
        return f"write `{literal}`", [Edit(span.start, span.end, literal)] if is_literal else []
    zone = args[2].span
    fix = f"the zone comes before the format: `{name}(…, {quoted(args[2])}, {literal})`"
    edits = [Edit(span.start, span.end, zone.text), Edit(zone.start, zone.end, literal)]
    return fix, edits if is_literal else []


def check_date_shift(context: BodyContext, duration: n.Node) -> None:
    """Report `today() + 1`, in which the number is one millisecond."""
    if _is_multiple_of_count(context, duration):
        message = "a Date moves by whole days, but this is a number of milliseconds"
        _report(context, duration, message, "write days with their unit, as in `7d * weeks`", [])
    amount = _value(context, duration)
    if type(amount) is not int or amount % _DAY_MS == 0:
        return
    message = f"a Date moves by whole days, but this is {amount} ms"
    fix = "write days with their unit, as in `1d`, or convert the Date with `datetime(…)`"
    edits = []
    # A larger number is more likely to be seconds or milliseconds.
    has_unit = _FOREIGN_UNIT.match(duration.span.source.text, duration.span.end)
    if re.fullmatch(r"[0-9]{1,3}", duration.span.text) and not has_unit:
        edits.append(Edit(duration.span.end, duration.span.end, "d"))
    _report(context, duration, message, fix, edits)


def _is_multiple_of_count(context: BodyContext, node: n.Node) -> bool:
    """Return whether this is `7 * weeks` for an Int of a route. Other Ints may be durations."""
    handler = context.body.handler
    match node:
        case n.Binary("*", n.Int(factor), n.Name(name)) | n.Binary(
            "*", n.Name(name), n.Int(factor)
        ):
            params = handler.params if handler and handler.routes else ()
            return 1 < factor < 1000 and any((x.name, x.type.name) == (name, "Int") for x in params)
    return False


def _report(context: BodyContext, node: n.Node, message: str, fix: str, edits: list[Edit]) -> None:
    if not (context.body.is_test and is_caught(context, node)):  # tests provoke errors on purpose
        context.trap(INVALID_LITERAL, node, context.type(node), message, fix, edits=tuple(edits))


def _value(context: BodyContext, node: n.Node) -> Any:
    """Return the value of a literal, or of a variable that only ever has one. Else COMPUTED."""
    var = context.scopes.var(node) if isinstance(node, n.Name) else None
    if var is not None and var.origin == "let" and var.writes == 1:
        for declaration in context.resolution.nodes(context.body):
            if type(declaration) is n.Let and context.scopes.var(declaration) is var:
                return _literal(declaration.value)
    return _literal(node)


def _literal(node: n.Node) -> Any:
    match node:
        case n.Str(type=None) if is_plain(node):
            return "".join(part for part in node.parts if isinstance(part, str))
        case n.Int(value) | n.Duration(value) | n.Bool(value):
            return value
        case n.ListLit(items):
            values = list(map(_literal, items))
            return COMPUTED if COMPUTED in values else values
        case n.MapLit():
            return {key: _literal(option) for key, option in options((node,)).items()} or COMPUTED
    return COMPUTED
