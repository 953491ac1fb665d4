"""Times that meet a number of another unit, money or text. `typecheck/units.py` infers the units.

Unix time in seconds among milliseconds is A450, and other mismatches are A516. A duration that is
shown without a unit may be meant, so A518 is advice.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations

from somart.core.base.units import TIME_UNITS, format_exactly

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import builtins_marked
from ...frontend.catalogue.operators import COMPARISONS
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import slots_of
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import is_plain, options, written_fields
from ...typecheck.units import (
    IN_MILLISECONDS,
    IN_SECONDS,
    SECONDS_BY_CONVENTION,
    SELECTORS,
    TIMES,
    Quantity,
    Unit,
    Units,
    looks_like_milliseconds,
    named_quantity,
)
from ..context import CheckContext, diagnose
from ..storage.slot_properties import TIMES as TIME_PROPERTIES

_WRONG_CLOCK = "A450"
_MISMATCH = "A516"
_NO_UNIT = "A518"
_SAME_UNIT = frozenset({"+", "-", *COMPARISONS})
_TAKE_MILLISECONDS = builtins_marked("milliseconds")
_TAKE_COUNTS = ("add_days", "add_months", "range")  # as their second argument
_IN_DAYS = (7, 30, 365, 365.25)
_MONEY = re.compile(r"price|cost|fee|cents|rate|amount|wage", re.IGNORECASE)
_MOST_VARIABLES = 40  # that products are followed through, in one body
_SHORTEST_PAUSE_MS = 10  # a `sleep` of more is more likely to be meant as milliseconds
_UNIX_SECONDS = range(10**9, 10**10)  # from 2001 to 2286, or as milliseconds in early 1970
_SAYS_MILLISECONDS = re.compile(
    r"(?:(?<![a-z])ms(?:ec)?|;dur|(?<![A-Z])MS|Ms|[Mm]illis(?:econds?)?)\b(?!\()"
)
_LITERALS = {"seconds": "1s", "minutes": "1min", "hours": "1h", "weeks": "7d", "years": "365d"}
_KEEP_MILLISECONDS = "keep the time in milliseconds, as `now_ms()` gives it"
_WRONG_OPTIONS = {
    ("in", Unit.SECONDS): _KEEP_MILLISECONDS + ", and write `at` for an instant",
    ("in", Unit.INSTANT): "write `at` for an instant",
    ("at", Unit.DURATION): "write `in` for a delay",
}


def check_time_units(context: CheckContext) -> Iterator[Diagnostic]:
    """Report code like `idiv(now_ms(), 1000) + 2s`, which is 33 minutes ahead, or `ttl(3600)`."""
    units = Units(context.program)
    for body in context.bodies:
        uses = _Uses(context, units, body)
        for node in context.resolution.nodes(body):
            yield from uses.check(node)
    yield from _plain_properties(context)


def _plain_properties(context: CheckContext) -> Iterator[Diagnostic]:
    slots = (*slots_of(cell).values() for cell in context.program.all_cells)
    for prop in (*slot.properties for slot in slots):
        match prop.args:
            case (n.Int(amount) as argument,) if prop.name in TIME_PROPERTIES:
                given = Quantity(Unit.NUMBER, amount)
                if _lacks_unit(given):
                    yield _given_as_duration(argument, given, f"`{prop.name}` takes")


def _lacks_unit(given: Quantity | None) -> bool:
    """Return whether a number was probably not meant as milliseconds."""
    if given is None or given.unit not in (Unit.NUMBER, Unit.MULTIPLE):
        return given is not None and given.unit is Unit.COUNT
    amount = abs(given.amount)
    if given.unit is Unit.MULTIPLE:
        return amount in IN_SECONDS
    return not looks_like_milliseconds(amount) and (amount < 1000 or amount % 60 == 0)


def _literal(period: str) -> str:
    """Return the duration literal of one period."""
    return _LITERALS.get(period, "1d")


def _given_as_duration(node: n.Node, given: Quantity, use: str) -> Diagnostic:
    fix = "multiply a count by its unit, as in `minutes * 1min`"
    if given.unit is Unit.NUMBER:
        amount = int(abs(given.amount))
        seconds = format_exactly(amount * 1000, TIME_UNITS)
        fix = f"write its unit: `{seconds}` for seconds, or `{amount}ms`"
    elif given.unit is Unit.COUNT and given.amount == 1:
        fix = f"multiply it by its unit: `{node.span.text} * {_literal(given.period)}`"
        fix = "call `add_months`" if given.period == "months" else fix
    return diagnose(_MISMATCH, f"{use} milliseconds, but this is {given}", node, fix)


def _used_as_count(node: n.Node, use: str, period: str, code: str = _MISMATCH) -> Diagnostic:
    message = f"this duration is in milliseconds, but {use}"
    fix = f"divide it by the unit that you want: `idiv({node.span.text}, {_literal(period)})`"
    return diagnose(code, message, node, fix)


class _Uses:
    """Checks the places in one body that need a unit."""

    def __init__(self, context: CheckContext, units: Units, body: Body) -> None:
        self._context = context
        self._units = units
        self._body = body
        self._converted: dict[int, bool] = {}  # by the id of a `let`

    def check(self, node: n.Node) -> Iterator[Diagnostic]:
        if type(node) is n.Binary:
            yield from self._operator(node)
        elif type(node) is n.Call:
            yield from self._call(node)
        elif isinstance(node, (n.Record, n.RecordBuilder)):
            yield from self._fields(node)
        elif type(node) is n.Str and not is_plain(node):
            yield from self._text(node)
        elif type(node) is n.Assign and node.op in ("+=", "-="):
            yield from self._shift(node)
        elif type(node) is n.Option and node.word in ("in", "at"):
            yield from self._due_time(node)
        elif node is self._body.root and self._body.handler:
            yield from self._result()

    def _of(self, node: n.Node) -> Quantity | None:
        return self._units.of(self._body, node)

    def _duration(self, node: n.Node) -> Quantity | None:
        """Return the unit of a duration, unless its name says that it is in milliseconds."""
        given = self._of(node)
        if given and (given.unit is Unit.DURATION or given.is_measured):
            return None if _SAYS_MILLISECONDS.search(node.span.text) else given
        return None

    def _needs_duration(self, node: n.Node, use: str) -> Iterator[Diagnostic]:
        given = self._of(node)
        if given and _lacks_unit(given) and not self._context.types.has_invalid_operand([node]):
            yield _given_as_duration(node, given, use)

    def _needs_count(self, node: n.Node, name: str) -> Iterator[Diagnostic]:
        """Check a value whose new name may be that of a count, such as `nights`."""
        wanted = named_quantity(name)
        if wanted and wanted.unit is Unit.COUNT and self._duration(node):
            yield _used_as_count(node, f"`{name}` counts {wanted.period}", wanted.period)

    # --- Operators --------------------------------------------------------------------------------

    def _operator(self, node: n.Binary) -> Iterator[Diagnostic]:
        types = self._context.types
        if types.time_function(node) == "add_time":
            shift = node.right if types.of(node.left).is_time else node.left
            yield from self._needs_duration(shift, "a time moves by")
        elif node.op in _SAME_UNIT:
            yield from self._same_unit(node, node.left, node.right)
        elif node.op == "*":
            yield from self._product(node)
        elif node.op in ("/", "%"):
            yield from self._division(node, node.left, node.right)

    def _shift(self, node: n.Assign) -> Iterator[Diagnostic]:
        if self._context.types.time_function(node) == "add_time":
            yield from self._needs_duration(node.value, "a time moves by")
            return
        var = self._context.resolution.scopes(self._body).var(node)
        before = self._units.of_variable(self._body, var)
        yield from self._mixed_clocks(node, before, self._of(node.value))
        if before and before.unit in IN_MILLISECONDS:
            yield from self._needs_duration(node.value, f"`{node.name}` is in")

    def _mixed_clocks(
        self, node: n.Node, left: Quantity | None, right: Quantity | None
    ) -> Iterator[Diagnostic]:
        for seconds, other in ((left, right), (right, left)):
            if seconds and other and seconds.unit is Unit.SECONDS and other.unit in IN_MILLISECONDS:
                yield diagnose(
                    _WRONG_CLOCK, f"{seconds} are mixed with {other}", node, _KEEP_MILLISECONDS
                )

    def _same_unit(self, node: n.Node, left: n.Expr, right: n.Expr) -> Iterator[Diagnostic]:
        if isinstance(node, n.Binary):
            yield from self._mixed_clocks(node, self._of(left), self._of(right))
        is_compared = isinstance(node, n.Binary) and node.op in COMPARISONS
        for time, other in ((left, right), (right, left)):
            known, given = self._of(time), self._of(other)
            if not (known and given and known.unit in IN_MILLISECONDS and _lacks_unit(given)):
                continue
            is_tick = given.unit is Unit.NUMBER and abs(given.amount) == 1
            is_stated = given.unit is Unit.NUMBER and _SAYS_MILLISECONDS.search(time.span.text)
            if is_stated or (is_tick and not is_compared and known.period != "days"):
                continue
            if known.period == "days" and given.unit is Unit.NUMBER:
                yield _days_as_number(time, other, given)
            elif isinstance(time, n.Duration) and given.unit is Unit.COUNT:
                yield _duration_as_count(time, given)
            elif not (isinstance(time, n.Duration) and isinstance(other, n.Int)):
                yield _given_as_duration(other, given, "the other side is in")

    def _product(self, node: n.Binary) -> Iterator[Diagnostic]:
        """Report `rate * (check_out - check_in)`, unless the product is then converted."""
        for span, factor in ((node.left, node.right), (node.right, node.left)):
            known = self._duration(span)
            if known and self._is_price(factor, known) and not self._is_converted(node):
                use = f"it is multiplied by `{factor.span.text}`"
                yield _used_as_count(span, use, known.period or "hours")
                return

    def _is_price(self, factor: n.Expr, span: Quantity) -> bool:
        """Return whether the factor of a duration is likely to be an amount for each period."""
        given = self._of(factor)
        if given and given.unit is Unit.RATIO:
            return False
        if self._context.types.of(factor).kind == "Decimal":
            return True
        if given and given.unit is Unit.NUMBER:
            return span.is_measured and abs(given.amount) >= 10  # a smaller one scales it
        return span.is_measured and (span.period == "days" or bool(_MONEY.search(factor.span.text)))

    def _division(self, node: n.Node, dividend: n.Expr, divisor: n.Expr) -> Iterator[Diagnostic]:
        """Report `elapsed / 3600`, and `price / (check_out - check_in)`."""
        known, given = self._duration(dividend), self._of(divisor)
        if known and known.is_measured and given and given.unit is Unit.NUMBER:
            is_period = given.amount in (*IN_SECONDS, *_IN_DAYS)
            if is_period and not self._is_converted(node):
                use = f"a division by {given.amount} takes it for a larger unit"
                period = {60: "minutes", 3600: "hours"}.get(int(given.amount), "days")
                yield _used_as_count(dividend, use, period)
        elif given and given.period == "days" and given.unit is Unit.DURATION:
            share = self._of(dividend)
            if not (share and share.unit in TIMES) and not self._has_time(dividend):
                yield _used_as_count(divisor, "an amount is divided by it", "days")

    def _has_time(self, value: n.Node) -> bool:
        return any(map(self._duration, self._context.nodes(value)))

    def _is_converted(self, value: n.Node) -> bool:
        """Return whether a value or its variable is divided by a duration, or added to a time."""
        for parent in self._context.ancestors(self._body, value):
            match parent:
                case n.Binary("/", first, divisor) | n.Call("idiv", (first, divisor)):
                    if first is value and not _lacks_unit(self._of(divisor)):
                        return True
                case n.Binary() if self._context.types.time_function(parent):
                    return True
                case n.Let():
                    return self._is_converted_later(parent)
                case n.Block():
                    break
            value = parent
        return False

    def _is_converted_later(self, let: n.Let) -> bool:
        if id(let) not in self._converted:
            self._converted[id(let)] = False
            resolution = self._context.resolution
            scopes = resolution.scopes(self._body)
            names = (node for node in resolution.nodes(self._body) if type(node) is n.Name)
            reads = (name for name in names if scopes.var(name) is scopes.var(let))
            is_followed = len(self._converted) < _MOST_VARIABLES
            self._converted[id(let)] = not is_followed or any(map(self._is_converted, reads))
        return self._converted[id(let)]

    # --- Calls, records and text ------------------------------------------------------------------

    def _call(self, call: n.Call) -> Iterator[Diagnostic]:
        resolution = self._context.resolution
        if (callee := resolution.callee(self._body, call)) and callee.handler:
            for param, argument in zip(callee.handler.params, call.args, strict=False):
                if not SECONDS_BY_CONVENTION.fullmatch(param.name):  # that is for the wire
                    yield from self._needs_count(argument, param.name)
        elif call.args and resolution.builtin(self._body, call):
            yield from self._builtin(call)

    def _builtin(self, call: n.Call) -> Iterator[Diagnostic]:
        name, args = call.name, call.args
        if name in _TAKE_MILLISECONDS:
            yield from self._instant(call)
        elif name in SELECTORS:
            for first, second in combinations(args, 2):
                yield from self._same_unit(call, first, second)
        elif name == "idiv" and len(args) == 2:
            yield from self._division(call, *args)
        elif name in _TAKE_COUNTS and len(args) == 2 and self._duration(args[1]):
            if not self._context.types.has_invalid_operand(args):
                yield _used_as_count(args[1], f"`{name}` takes a count", "days")
        elif name == "response":
            for value in filter(self._duration, args[3::2]):
                yield _used_as_count(value, "a header counts seconds", "seconds")
        elif name == "to_string" and not self._body.is_test and self._duration(args[0]):
            yield _used_as_count(args[0], "it becomes text without a unit", "seconds", _NO_UNIT)
        elif name == "advance_clock":
            yield from self._needs_duration(args[0], f"`{name}` takes")
        elif pause := (args[0] if name == "sleep" else _timeout(call)):
            given = self._of(pause)
            is_long = given and given.unit is Unit.NUMBER and given.amount >= _SHORTEST_PAUSE_MS
            if not (is_long and name == "sleep"):
                yield from self._needs_duration(pause, f"`{name}` takes")

    def _instant(self, call: n.Call) -> Iterator[Diagnostic]:
        time = call.args[0]
        if (given := self._of(time)) is None:
            return
        if given.unit is Unit.SECONDS:
            message = f"`{call.name}` takes milliseconds, not {given}"
            yield diagnose(_WRONG_CLOCK, message, time, _KEEP_MILLISECONDS)
        elif given.unit not in TIMES:
            is_seconds = given.period == "seconds" or int(given.amount) in _UNIX_SECONDS
            if is_seconds:
                message = f"`{call.name}` takes milliseconds, so these seconds are a day in 1970"
                yield diagnose(_MISMATCH, message, time, f"write `{time.span.text} * 1s`")

    def _due_time(self, option: n.Option) -> Iterator[Diagnostic]:
        given = self._of(option.value)
        if given and (fix := _WRONG_OPTIONS.get((option.word, given.unit))):
            wanted = Unit.DURATION if option.word == "in" else Unit.INSTANT
            message = f"`{option.word}` takes {wanted.value}, not {given}"
            yield diagnose(_WRONG_CLOCK, message, option, fix)
        elif option.word == "in":
            yield from self._needs_duration(option.value, "a delay is in")

    def _fields(self, literal: n.Node) -> Iterator[Diagnostic]:
        for name, value in written_fields(literal).items():
            yield from self._needs_count(value, name)

    def _result(self) -> Iterator[Diagnostic]:
        """Check the result against the name of its handler, and against that of its variable."""
        for statement in self._body.block.statements[-1:]:
            if isinstance(statement, n.ExprStmt | n.Return):
                value = statement.value
                name = value.name if isinstance(value, n.Name) else ""
                known = self._duration(value)
                if known and known.is_measured:
                    yield from self._needs_count(value, name or self._body.name)

    def _text(self, text: n.Str) -> Iterator[Diagnostic]:
        words = "".join(part for part in text.parts if isinstance(part, str))
        if self._body.is_test or _SAYS_MILLISECONDS.search(words):
            return
        for part in text.parts:
            value = part.expr if isinstance(part, n.Hole) else None
            if value and (known := self._duration(value)):
                named = named_quantity(words)
                period = (named or known).period or "seconds"
                code = _MISMATCH if named else _NO_UNIT
                yield _used_as_count(value, "the text does not say so", period, code)


def _timeout(call: n.Call) -> n.Node | None:
    return options(call.args).get("timeout") if call.name.startswith("http_") else None


def _days_as_number(difference: n.Expr, number: n.Expr, given: Quantity) -> Diagnostic:
    """Report `due - today() > 7`."""
    message = "the difference of two Dates is in milliseconds, not in days"
    fix = f"write `{given.amount:.12g}d`, or call `days_between`"
    is_written = (
        number.span.text.isdigit()
        and given.amount < 1000
        and number.span.line == difference.span.line
    )
    edits = [Edit(number.span.end, number.span.end, "d")] if is_written else []
    return replace(diagnose(_MISMATCH, message, number, fix), edits=tuple(edits))


def _duration_as_count(duration: n.Duration, count: Quantity) -> Diagnostic:
    """Report `days_between(a, b) > 30d`."""
    message = f"the other side is {count}, but this is the number {duration.milliseconds}"
    finding = diagnose(_MISMATCH, message, duration, "write the number without a unit")
    number = duration.span.text.removesuffix("d")
    if (count.period, count.amount) != ("days", 1) or not number.isdigit():
        return finding
    return replace(finding, edits=(Edit(duration.span.start, duration.span.end, number),))
