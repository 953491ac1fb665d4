"""Conditions whose outcome is known: tests for `()`, impossible values, and names as patterns."""

import math
import operator
from collections.abc import Callable, Iterator
from typing import NamedTuple

from ...analyses.argument_sources import argument_sources
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect, Items, has_trait, items_of
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.alternatives import alternatives
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...typecheck.declarations import REQUEST_FIELDS
from ...typecheck.model import Type
from ...typecheck.rules.record_sizes import is_date_part
from ..context import CheckContext
from ..types.sum_types import states
from .findings import trap
from .variables import visible_variable

_CODE = "A515"
_LOOKUPS = (n.INDEX, "get", "has")
_TESTS: dict[str, Callable[[float, float], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_MIRRORED = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}
_SPELLINGS: dict[str, Callable[[str], str]] = {
    "lowercase": str.lower,
    "uppercase": str.upper,
    "trim": str.strip,
    "type_of": lambda name: name[:1].upper() + name[1:],
}
"""The builtins that only return Strings which this function leaves as they are."""


class _Range(NamedTuple):
    """The numbers that an expression can be, including both ends."""

    name: str
    low: float
    high: float = math.inf

    def __str__(self) -> str:
        if self.high == math.inf:
            return f"{self.name} is at least {self.low}"
        names = " for Monday to Sunday" if self.name == "`weekday`" else ""
        return f"{self.name} is from {self.low} to {self.high}{names}"


_DATE_PARTS = {
    "month": (1, 12),
    "day": (1, 31),
    "hour": (0, 23),
    "minute": (0, 59),
    "second": (0, 59),
    "weekday": (1, 7),
}


def check_constant_conditions(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the comparisons, patterns and lookups of one body."""
    conditions = _Conditions(context, body)
    for node in context.resolution.nodes(body):
        if type(node) is n.Binary and node.op in _TESTS:
            yield from conditions.comparison(node, node.left, node.op, node.right)
            yield from conditions.comparison(
                node, node.right, _MIRRORED.get(node.op, node.op), node.left
            )
        elif type(node) is n.Binary and node.op in ("&&", "||"):
            yield from _exclusive_tests(node)
        elif type(node) is n.Match and not node.sugar:
            yield from conditions.patterns(node)
        elif type(node) is n.Method and len(node.args) == 1 and node.name in _LOOKUPS:
            yield from conditions.lookup(node.target, node.args[0], node.name == n.INDEX)
        elif type(node) is n.Call and node.name == "contains" and len(node.args) == 2:
            yield from conditions.lookup(*node.args, is_index=False)


def _always(truth: bool, reason: str, node: n.Node, fix: str) -> Diagnostic:
    return trap(_CODE, f"this is always {str(truth).lower()}: {reason}", node, fix)


def _exclusive_tests(node: n.Binary) -> Iterator[Diagnostic]:
    """Report `role != "a" || role != "b"`, and `hour >= 22 && hour < 6`."""
    op, other = ("!=", "&&") if node.op == "||" else ("==", "||")
    match node.left, node.right:
        case n.Binary(first_op, first, a), n.Binary(second_op, second, b) if a != b:
            are_constants = all(map(_is_constant, (a, b))) and isinstance(first, n.Name | n.Field)
            if first_op == second_op == op and first == second and are_constants:
                reason = f"`{first.span.text}` cannot equal both values"
                yield _always(op == "!=", reason, node, f"write `{other}`")
    match node:
        case n.Binary(
            "&&", n.Binary(">" | ">=", a, n.Int(low)), n.Binary("<" | "<=", b, n.Int(high))
        ):
            if a == b and low > high:
                reason = f"nothing is above {low} and below {high}"
                yield _always(False, reason, node, "write `||`")


def _overlapping_ranges(match: n.Match) -> Iterator[Diagnostic]:
    """Report `80..90` before `90..100`, where the first range was meant to exclude its end."""
    ends = set[int]()
    for arm in match.arms:
        for pattern in (p for p in arm.patterns if isinstance(p, n.RangePattern)):
            if pattern.low in ends:
                message = f"{pattern.low} never gets here, because a range includes its end"
                yield trap(_CODE, message, pattern, f"end the earlier range at {pattern.low - 1}")
            if arm.guard is None:
                ends.add(pattern.high)


def _is_constant(node: n.Node) -> bool:
    is_variant = isinstance(node, n.Name) and node.name[0].isupper()
    return is_variant or isinstance(node, n.Int) or literal_string(node) is not None


class _Conditions:
    """What is known about the values that one body compares."""

    def __init__(self, context: CheckContext, body: Body) -> None:
        self._context = context
        self._types = context.types
        self._body = body

    def comparison(
        self, node: n.Binary, value: n.Expr, op: str, other: n.Expr
    ) -> Iterator[Diagnostic]:
        """Check `value op other`, where `other` may be a constant."""
        if isinstance(other, n.Int):
            yield from self._number(node, value, op, other.value)
        elif op not in ("==", "!="):
            return
        elif isinstance(other, n.Unit):
            if other.span.text == "()" or node.span.text.startswith("fail"):
                yield from self._absence(node, value, op == "==")
        elif (text := literal_string(other)) is not None:
            yield from self._spelling(node, value, op == "==", text)
        elif name := self._fresh(value):
            yield _always(
                op == "!=", f"`{name}` gives a new value each time", node, _fresh_fix(name)
            )

    def lookup(self, items: n.Expr, key: n.Expr, is_index: bool) -> Iterator[Diagnostic]:
        """Check `items[key]`, and the tests of whether `items` contains `key`."""
        if name := self._fresh(key):
            if name != "uuid":  # a new id may be tested for a collision
                message = f"this is never found: `{name}` gives a new value each time"
                yield trap(_CODE, message, key, _fresh_fix(name))
        elif (known := self._range(key)) and known.high < math.inf:
            for listed in (s for s in self._sources(items) if isinstance(s, n.ListLit)):
                if is_index and known.low == 1 and len(listed.items) == known.high:
                    message = f"{known}, but positions start at 0"
                    yield trap(_CODE, message, key, f"write `{key.span.text} - 1`")
                for item in listed.items:
                    if isinstance(item, n.Int) and not is_index:
                        yield from self._number(item, key, "==", item.value)

    def patterns(self, match: n.Match) -> Iterator[Diagnostic]:
        if self._types.of(match.subject).kind == "Int":
            yield from _overlapping_ranges(match)
        for arm in match.arms:
            for pattern in arm.patterns:
                match pattern:
                    case n.LiteralPattern(n.Int(number)) | n.RangePattern(number, _):
                        known = self._range(match.subject)
                        if known and not known.low <= number <= known.high:
                            message = f"{number} never occurs: {known}"
                            yield trap(_CODE, message, pattern, "match values in that range")
                    case n.LiteralPattern(n.Unit()):
                        yield from self._absence(pattern, match.subject, True)
                    case n.LiteralPattern(n.Str(text)):
                        yield from self._spelling(pattern, match.subject, True, text)
                for part in walk(pattern):
                    if isinstance(part, n.Binding):
                        yield from self._binding(match, part, is_whole=part is pattern)

    def _sources(self, value: n.Node) -> list[n.Node]:
        return argument_sources(self._context.program, self._body, value)

    def _only_call(self, value: n.Node) -> n.Call | None:
        """Return the call of a builtin whose result `value` always is."""
        match self._sources(value):
            case [n.Call() as call] if call.name not in self._context.handler_names:
                return call
        return None

    # --- Impossible values ------------------------------------------------------------------------

    def _number(self, node: n.Node, value: n.Expr, op: str, number: int) -> Iterator[Diagnostic]:
        if (known := self._range(value)) is None:
            return
        nearest = min(max(number, known.low), known.high)
        outcomes = {_TESTS[op](sample, number) for sample in (known.low, nearest, known.high)}
        if len(outcomes) > 1:
            return
        truth = outcomes.pop()
        # `hour >= 0 && hour < 6` only spells out an end of the range.
        bound = number + {">": 1, "<": -1}.get(op, 0) if truth else number
        is_end = op in _MIRRORED and (bound in (known.low, known.high) or not truth)
        parent = self._context.parents(self._body).get(id(node))
        if not (is_end and isinstance(parent, n.Binary) and parent.op == ("&&" if truth else "||")):
            yield _always(truth, str(known), node, "compare with a value in that range")

    def _range(self, value: n.Node) -> _Range | None:
        if self._types.of(value).kind not in ("Int", "Float"):
            return None
        match self._sources(value):
            case [n.Field(owner, name)] if is_date_part(self._types.of(owner), name):
                return _Range(f"`{name}`", *_DATE_PARTS[name]) if name in _DATE_PARTS else None
            case [n.Binary("%", whole, n.Int(divisor))] if self._types.of(whole).kind == "Int":
                return _Range("this remainder", 1 - abs(divisor), abs(divisor) - 1)
        match self._only_call(value):
            case n.Call("random", ()):
                return _Range("`random()`", 0, 1)
            case n.Call("random", (n.Int(end),)) if end > 0:
                return _Range("`random`", 0, end - 1)
            case n.Call("random", (n.Int(start), n.Int(end))) if start < end:
                return _Range("`random`", start, end - 1)
            case n.Call("index_of"):
                return _Range("`index_of`", -1)
            case n.Call(name) if name == "abs" or has_trait(name, "natural"):
                return _Range(f"`{name}`", 0)
        return None

    def _spelling(
        self, node: n.Node, value: n.Expr, is_equal: bool, text: str
    ) -> Iterator[Diagnostic]:
        call = self._only_call(value)
        if call and call.name in _SPELLINGS and (possible := _SPELLINGS[call.name](text)) != text:
            reason = f'`{call.name}` never gives "{text}"'
            yield _always(not is_equal, reason, node, f'compare with "{possible}"')

    def _fresh(self, value: n.Node) -> str | None:
        """Return the builtin from which a String has just got its random part."""
        call = self._only_call(value) if self._types.of(value).kind == "String" else None
        if call is None or call.name not in ("hash_password", "uuid"):
            return None
        # A variable may have been stored since, and is then compared with itself.
        is_stored = not isinstance(value, n.Call) and (
            call.name == "uuid" or self._context.effects.summary(self._body) & Effect.WRITE_SLOT
        )
        return None if is_stored and self._is_read_twice(value) else call.name

    def _is_read_twice(self, value: n.Node) -> bool:
        var = self._context.resolution.scopes(self._body).var(value)
        return var is None or var.reads > 1 or var.origin != "let"

    # --- Tests for `()` ---------------------------------------------------------------------------

    def _absence(self, node: n.Node, value: n.Expr, is_equal: bool) -> Iterator[Diagnostic]:
        given = self._types.of(value)
        if given.dynamic or given.kind == "Variable" or (given.absence and given.kind != "Unit"):
            return
        sources = alternatives(self._context.program, self._body, self._defaulted(value))
        if given.kind == "Unit":
            if not isinstance(value, n.Name | n.Unit):
                fix = "test `.error` of a `try`, or let the handler return a value"
                yield _always(is_equal, "this gives no value", node, fix)
        elif not any(map(self._is_known_by_flow, (value, *sources))):
            reason = f"a value of type {given} is never `()`"
            yield _always(not is_equal, reason, node, _emptiness_fix(given))

    def _defaulted(self, value: n.Expr) -> n.Node:
        """Return the `x` of `x ?? fail(…)`, if `value` is the variable of its expansion."""
        matches = (m for m in self._context.ancestors(self._body, value) if isinstance(m, n.Match))
        around = next(matches, None)
        is_expanded = around and around.sugar and not value.span.text
        return around.subject if around and is_expanded else value

    def _is_known_by_flow(self, value: n.Node) -> bool:
        """Return whether a value is present only because of earlier code or of an annotation.

        To test it again is harmless, and keeps working when that code changes.
        """
        if id(value) in self._types.facts.narrowed or self._types.of(value).absence:
            return True
        if isinstance(value, n.Field):
            fields = self._types.declarations.fields(self._types.of(value.target))
            return not fields or fields.keys() >= REQUEST_FIELDS.keys()
        if isinstance(value, n.Call):
            return items_of(value.name, len(value.args)) is Items.ONE
        return isinstance(value, n.Method) and value.name != "has"

    # --- Names as patterns ------------------------------------------------------------------------

    def _binding(self, match: n.Match, binding: n.Binding, is_whole: bool) -> Iterator[Diagnostic]:
        """Report an unused name that matches anything, where a particular value was meant."""
        name, given = binding.name, self._types.of(binding)
        var = self._context.resolution.scopes(self._body).var(binding)
        if var is None or var.reads or name.startswith("_"):
            return
        variants = self._context.program.sums.get(given.name, ()) if given.kind == "Variant" else ()
        spelt = name.replace("_", "").lower()
        variant = next((v for v in variants if v.replace("_", "").lower() == spelt), None)
        is_state = any(name in states(machine) for machine in self._context.machines)
        if variant:
            fix = f"write the variant `{variant}`"
        elif is_whole and visible_variable(self._context, self._body, name, match):
            fix = f"to compare with the variable, write `value if value == {name}`"
        elif is_whole and is_state and given.kind == "String":
            fix = f'write `"{name}"`'
        else:
            return
        yield trap(_CODE, f"`{name}` declares a variable, and matches any value", binding, fix)


def _fresh_fix(name: str) -> str:
    if name == "hash_password":
        return "write `check_password(password, stored_hash)`"
    return "compare with the stored value"


def _emptiness_fix(given: Type) -> str:
    if given.is_outcome:
        return "test its `.error`"
    if given.kind in ("List", "String", "Bytes", "Map"):
        return "test `len(…) == 0` for an empty value, or use `find` for the first match"
    return "remove the test, or declare the type as optional"
