"""Infers which numbers are times, and in which unit.

    check_out - check_in    a duration in milliseconds      days_between(a, b)    a count of days
    24 * 60 * 60            the plain number 86400          minutes * 60          a count

A unit follows a value through variables, constants, fields, slots, parameters and results. Where
the values say nothing, a name such as `trial_days` does. Units only lead to diagnostics.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from enum import Enum
from functools import cached_property
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import SETTING
from ..frontend.program import Program
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import written_fields
from ..resolve.code.callgraph import call_graph
from ..resolve.code.jobs import job_calls
from ..resolve.code.scopes import Var
from .model import NUMBERS
from .program_types import infer
from .rules.record_sizes import is_date_part


class Unit(Enum):
    SECONDS = "seconds since 1970"
    INSTANT = "an instant in milliseconds"
    DURATION = "a duration in milliseconds"
    MILLISECONDS = "milliseconds"
    """An instant or a duration."""
    COUNT = "a count"
    """Of days, hours or another period."""
    NUMBER = "a plain number"
    MULTIPLE = "a multiple of an unknown number"
    RATIO = "a quotient"
    """Such as a rate per millisecond. Its product with a duration may have any unit."""


IN_MILLISECONDS = (Unit.INSTANT, Unit.DURATION, Unit.MILLISECONDS)
TIMES = (Unit.SECONDS, *IN_MILLISECONDS)
PERIODS = {1000: "seconds", 60_000: "minutes", 3_600_000: "hours", 86_400_000: "days"}
"""The periods by their length in milliseconds."""
IN_SECONDS = (60, 3600, 86_400, 604_800)
"""A minute, an hour, a day and a week, as other languages count them."""

_MAX_DEPTH = 40
"""How many operators, variables and calls a unit is followed through."""

_CLOCKS = {"now_ms": Unit.INSTANT, "parse_time": Unit.INSTANT}
_KEEP_UNIT = ("abs", "round", "floor", "ceil", "to_int", "to_float", "decimal", "sum")
SELECTORS = ("min", "max", "clamp")
_COUNTED = {"seconds", "minutes", "hours", "days", "nights", "weeks", "months", "years"}
SECONDS_BY_CONVENTION = re.compile(r"expires_?in|max_?age|retry_?after|.*secs", re.IGNORECASE)
_QUALIFIER = re.compile(r"[0-9]|(^|_)per_|_in_[a-z]+_")  # `last_7_days`, `in_business_hours`
_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+")


class Quantity(NamedTuple):
    """What is known about a number.

    `amount` is the value of a constant, or the product of the constant factors. `period` is what a
    count counts, and "days" for the difference of two Dates. A time `is_measured` if it is such a
    difference.
    """

    unit: Unit
    amount: float = 1
    period: str = ""
    is_measured: bool = False

    def __str__(self) -> str:
        if self.unit is Unit.NUMBER:
            return f"the plain number {self.amount:.12g}"
        if self.unit is Unit.MULTIPLE or (self.unit is Unit.COUNT and self.amount != 1):
            return f"a number times {self.amount:.12g}"
        return f"a count of {self.period}" if self.unit is Unit.COUNT else self.unit.value


def looks_like_milliseconds(amount: float) -> bool:
    """Return whether a constant is whole seconds, and not rather whole hours in seconds."""
    return amount % 1000 == 0 and (amount % 3600 != 0 or amount % 60_000 == 0)


def named_quantity(name: str) -> Quantity | None:
    """Return the unit that a name such as `trial_days` or `timeoutMs` states."""
    words = [word.lower() for word in _WORD.findall(name)]
    if {"ms", "millis", "milliseconds"}.intersection(words):
        return Quantity(Unit.RATIO if "per" in words else Unit.MILLISECONDS)
    if SECONDS_BY_CONVENTION.fullmatch(name):
        return Quantity(Unit.COUNT, period="seconds")
    periods = [word for word in words if word in _COUNTED]
    is_qualifier = _QUALIFIER.search(name.lower())
    return Quantity(Unit.COUNT, period=periods[0]) if periods and not is_qualifier else None


class _Write(NamedTuple):
    """A value that is given to a field, a slot or a parameter.

    `fields` are all that the same record literal writes, which tell the types that it may have.
    """

    body: Body
    value: n.Node
    fields: frozenset[str] = frozenset()


class Units:
    """The units of a program's expressions, each of which is inferred when it is first needed."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._types = infer(program)
        self._graph = call_graph(program)
        self._resolution = self._graph.resolution
        self._known: dict[Hashable, Quantity | None] = {}
        self._assigned: dict[int, dict[Var | None, list[n.Let | n.Assign]]] = {}
        self._depth = 0

    def of(self, body: Body, node: n.Node) -> Quantity | None:
        """Return the unit of an expression in `body`, or None if it is unknown."""
        kind = self._types.of(node)
        if not (kind.dynamic or kind.kind in NUMBERS):
            return None
        return self._once(id(node), lambda: _with_name(node, self._infer(body, node)))

    def of_variable(self, body: Body, var: Var | None) -> Quantity | None:
        """Return the unit on which all values of a variable agree."""
        return self._once(var, lambda: self._variable(body, var)) if var else None

    def of_default(self, body: Body, declaration: n.Param) -> Quantity | None:
        """Return the unit of the default of a parameter, a field or a setting."""
        return self.of(body, declaration.default) if declaration.default else None

    def _once(self, key: Hashable, infer_unit: Callable[[], Quantity | None]) -> Quantity | None:
        if key not in self._known and self._depth < _MAX_DEPTH:
            self._known[key] = None  # for a value that depends on itself
            self._depth += 1
            self._known[key] = infer_unit()
            self._depth -= 1
        return self._known.get(key)

    def _infer(self, body: Body, node: n.Node) -> Quantity | None:
        match node:
            case n.Duration(milliseconds):
                return Quantity(Unit.DURATION, milliseconds)
            case n.Int(value) | n.Float(value) if abs(value) < 2**63:
                return Quantity(Unit.NUMBER, value)
            case n.Name():
                return self.of_variable(body, self._resolution.scopes(body).var(node))
            case n.Field():
                return self._field(body, node)
            case n.Method(target, "get" | n.INDEX) if slot := self._resolution.slot(body, target):
                return self._shared(id(slot[1]), self._writes[id(slot[1])])
            case n.Binary("??", value, default):
                given = self.of(body, value)
                return given or self._any_of(body, [default])
            case n.Binary(_, end, _) if self._types.time_function(node) == "time_between":
                period = "days" if self._types.of(end).format == "Date" else ""
                return Quantity(Unit.DURATION, period=period, is_measured=True)
            case n.Binary(op, left, right):
                return self._arithmetic(body, op, left, right)
            case n.Call():
                return self._call(body, node)
            case n.Block((*_, last)) | n.ExprStmt(last) | n.Return(last):
                return self.of(body, last)
            case n.Unary("-", operand) | n.Lambda(_, operand):
                return self.of(body, operand)
            case n.If(_, then, otherwise) if otherwise:
                return self._any_of(body, [then, otherwise])
            case n.Match(subject, arms):
                return self._any_of(body, [subject] if node.sugar else [arm.body for arm in arms])
        return None

    def _any_of(self, body: Body, values: Iterable[n.Node]) -> Quantity | None:
        return _agreed([self.of(body, value) for value in values])

    def _arithmetic(self, body: Body, op: str, left: n.Expr, right: n.Expr) -> Quantity | None:
        first, second = self.of(body, left), self.of(body, right)
        if op == "*":
            is_scaled = isinstance(left, n.Float) or isinstance(right, n.Float)
            return None if is_scaled else _product(first, second)
        if op == "/":
            return _quotient(first, second)
        if op == "%":
            is_time = first and first.unit in IN_MILLISECONDS
            return first._replace(unit=Unit.DURATION) if first and is_time else None
        return _sum(op, first, second) if op in ("+", "-") else None

    def _call(self, body: Body, call: n.Call) -> Quantity | None:
        if callee := self._resolution.callee(body, call):
            return self._shared(id(callee.root), self._results(callee)) or named_quantity(
                callee.name
            )
        if self._resolution.builtin(body, call) is None:
            return None
        match call.name, call.args:
            case name, _ if name in _CLOCKS:
                return Quantity(_CLOCKS[name])
            case "days_between", _:
                return Quantity(Unit.COUNT, period="days")
            case "idiv", (dividend, divisor):
                return self._arithmetic(body, "/", dividend, divisor)
            case name, args if name in SELECTORS:
                known = filter(None, (self.of(body, argument) for argument in args))
                return _agreed([given for given in known if given.unit is not Unit.NUMBER])
            case ("sum_by" | "avg_by", (_, n.Lambda(_, value))) | (
                "sum",
                (n.Call("map", (_, n.Lambda(_, value))),),
            ):
                return self.of(body, value)
            case name, (value, *_) if name in _KEEP_UNIT:
                return self.of(body, value)
            case SETTING.name, (n.Str(name), *_) if name in self._program.settings:
                return self.of_default(body, self._program.settings[name].field)
        return None

    # --- Variables and shared places --------------------------------------------------------------

    def _variable(self, body: Body, var: Var) -> Quantity | None:
        values: list[Quantity | None] = []
        added: list[Quantity | None] = []
        if var.origin == "param":
            values.append(self._shared((id(body.root), var.name), self._arguments(body, var.name)))
        elif var.origin not in ("let", "assigned"):
            return None
        for write in self._assignments(body)[var]:
            if isinstance(write, n.Let) or write.op == "=":
                values.append(self.of(body, write.value))
            elif write.op in ("+=", "-="):
                added.append(self.of(body, write.value))
            else:
                return None
        start = _agreed(values)
        if added and start and start.unit is Unit.NUMBER:  # a total or a counter
            total = _agreed(added)
            return total if total and total.unit is not Unit.NUMBER else None
        return None if None in values else start

    def _assignments(self, body: Body) -> dict[Var | None, list[n.Let | n.Assign]]:
        scopes = self._resolution.scopes(body)
        if id(body.root) not in self._assigned:
            writes = self._assigned[id(body.root)] = defaultdict(list)
            for node in self._resolution.nodes(body):
                if isinstance(node, (n.Let, n.Assign)):
                    writes[scopes.var(node)].append(node)
        return self._assigned[id(body.root)]

    def _arguments(self, body: Body, name: str) -> Iterator[_Write]:
        if body.handler is None or name not in body.params:
            return
        position = body.params.index(name)
        for edge in self._graph.callers(body):
            yield from (_Write(edge.caller, arg) for arg in edge.args[position:][:1])
        yield from self._writes[id(body.root), position]
        if default := body.handler.params[position].default:
            yield _Write(body, default)

    def _results(self, callee: Body) -> Iterator[_Write]:
        last = callee.block.statements[-1:]
        yield from (_Write(callee, statement) for statement in last)
        for node in self._resolution.nodes(callee):
            if type(node) is n.Return and node is not last[0]:
                yield _Write(callee, node)

    def _field(self, body: Body, read: n.Field) -> Quantity | None:
        declarations, owner = self._types.declarations, self._types.of(read.target)
        if is_date_part(owner, read.name):
            return Quantity(Unit.COUNT, period=f"{read.name}s")
        fields = frozenset(declarations.fields(owner) or ())
        record = self._program.records.get(owner.name)
        declared = record.fields if record else ()
        defaults = [f.default for f in declared if f.name == read.name and f.default]
        key = read.name, fields, *map(id, defaults)
        if key not in self._known:
            writes = self._writes[read.name]
            own = [write for write in writes if not fields or write.fields <= fields]
            self._known[key] = self._shared(key, [*own, *(_Write(body, d) for d in defaults)])
        return self._known[key]

    def _shared(self, key: Hashable, writes: Iterable[_Write]) -> Quantity | None:
        """Return the unit on which the known values of a field, slot, parameter or result agree."""

        def values() -> Iterator[Quantity]:
            for write in writes:
                given = self.of(write.body, write.value)
                if given and not (write.body.is_test and given.unit not in TIMES):
                    yield given

        return self._once(key, lambda: _agreed(list(values())))

    @cached_property
    def _writes(self) -> defaultdict[Hashable, list[_Write]]:
        """The values of each field, slot and parameter of a job."""
        writes: defaultdict[Hashable, list[_Write]] = defaultdict(list)
        for body in self._graph.bodies:
            for node in self._resolution.nodes(body):
                if isinstance(node, (n.RecordBuilder, n.Record)):
                    written = written_fields(node)
                    names = frozenset(written)
                    for name, value in written.items():
                        writes[name].append(_Write(body, value, fields=names))
                elif type(node) is n.Method and node.name == "set" and node.args:
                    slot = self._resolution.slot(body, node.target)
                    if slot is not None:
                        writes[id(slot[1])].append(_Write(body, node.args[-1]))
        for job in job_calls(self._program):
            for position, argument in enumerate(job.node.args):
                if job.callee:
                    writes[id(job.callee.root), position].append(_Write(job.caller, argument))
        return writes


def _with_name(node: n.Node, given: Quantity | None) -> Quantity | None:
    """Let the name of a variable, field, constant or setting decide what its value leaves open."""
    if given and given.unit not in (Unit.NUMBER, Unit.MULTIPLE):
        return given
    if given and given.amount and looks_like_milliseconds(given.amount):
        return given  # as in `THIRTY_DAYS = 30 * 24 * 60 * 60 * 1000`
    if not isinstance(node, (n.Name, n.Field, n.Int, n.Call, n.Binary)):
        return given
    name = node.name if isinstance(node, n.Field) else node.span.text
    return (named_quantity(name) if name.isidentifier() else None) or given


def _agreed(values: Sequence[Quantity | None]) -> Quantity | None:
    """Return the unit of the known values, if they have one. Zero fits every unit."""
    known = [given for given in values if given]
    known = [given for given in known if given.amount != 0] or known
    times = [given for given in known if given.unit in TIMES]
    if len({given.unit for given in times}) > 1:
        return None
    if times and (times[0].unit is not Unit.DURATION or len(times) == len(known)):
        return times[0]
    # A plain number among durations is the mistake that its use should report.
    plain = [given for given in known if given.unit not in TIMES]
    if times:
        return next((p for p in plain if not looks_like_milliseconds(p.amount)), times[0])
    return plain[0] if len({given.unit for given in plain}) == 1 else None


# --- Operators ------------------------------------------------------------------------------------


def _sum(op: str, left: Quantity | None, right: Quantity | None) -> Quantity | None:
    """Return the unit of `+` or `-`. A mix has none, so that it is reported once."""
    times = [given for given in (left, right) if given and given.unit in TIMES]
    if not times:
        if left and right and left.unit is right.unit is Unit.NUMBER:
            return left._replace(amount=left.amount + right.amount * (1 if op == "+" else -1))
        return next((side for side in (left, right) if side and side.unit is Unit.COUNT), None)
    units = {given.unit for given in times}
    if Unit.SECONDS in units and len(units) > 1:
        return None
    base = max(times, key=lambda given: given.is_measured)
    base = base._replace(amount=1)
    if Unit.SECONDS in units or (units == {Unit.DURATION} and len(times) == 2):
        return base
    if Unit.INSTANT not in units:
        return base._replace(unit=Unit.MILLISECONDS)
    if op == "+" or (right and right.unit is Unit.DURATION):
        return base._replace(unit=Unit.INSTANT, is_measured=False)
    is_difference = units == {Unit.INSTANT} and len(times) == 2
    unit = Unit.DURATION if is_difference else Unit.MILLISECONDS
    return base._replace(unit=unit, is_measured=True)


def _product(left: Quantity | None, right: Quantity | None) -> Quantity | None:
    known = [given for given in (left, right) if given]
    units = [given.unit for given in known]
    times = [given for given in known if given.unit in TIMES]
    amount = (left.amount if left else 1) * (right.amount if right else 1)
    if Unit.RATIO in units or abs(amount) >= 2**63:
        return None
    if times:
        is_multiple = len(times) == 1 and times[0].unit is Unit.DURATION
        # A measured time may be multiplied by a rate.
        is_known = is_multiple and (Unit.NUMBER in units or not times[0].is_measured)
        return times[0]._replace(amount=amount) if is_known else None
    if units == [Unit.NUMBER, Unit.NUMBER]:
        return Quantity(Unit.NUMBER, amount)
    if Unit.NUMBER not in units:
        return None
    if Unit.COUNT not in units:
        return Quantity(Unit.MULTIPLE, amount)
    if amount % 1000 == 0:
        return Quantity(Unit.MILLISECONDS)
    return known[units.index(Unit.COUNT)]._replace(amount=amount)


def _quotient(dividend: Quantity | None, divisor: Quantity | None) -> Quantity | None:
    if dividend and divisor and dividend.unit is Unit.INSTANT and divisor.amount == 1000:
        return Quantity(Unit.SECONDS)
    is_duration = dividend and dividend.unit is Unit.DURATION
    if divisor and is_duration and divisor.amount in PERIODS:
        return Quantity(Unit.COUNT, period=PERIODS[int(divisor.amount)])
    if divisor is None or divisor.unit is not Unit.NUMBER:
        return Quantity(Unit.RATIO)
    is_share = is_duration and divisor.amount < IN_SECONDS[0]
    return dividend._replace(amount=1) if dividend and is_share else None
