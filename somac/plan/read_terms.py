"""The symbolic values with which a handler is traced, and the terms of its read plan."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from somart.core.model import read_plan as r
from somart.core.model.query import EQUAL, Criterion, Step
from somart.core.model.read_plan import Term, Terms

from ..frontend import nodes as n
from .code import Source, text_of
from .policy_filters import PolicyFilter
from .stages import Stage


class Unplannable(Exception):
    """A handler's reads cannot be one statement. The message completes "because …"."""


class Choice(NamedTuple):
    test: int
    then: Symbol
    otherwise: Symbol


class Record(NamedTuple):
    """A Map with known `fields`. It has those of `rest` too, of which the later ones count."""

    fields: Mapping[str, Symbol]
    rest: tuple[Symbol, ...] = ()


class Listed(NamedTuple):
    """A List of a known length."""

    items: tuple[Symbol, ...]


class Items(NamedTuple):
    """A List that has `item` for each iteration of `loops` in which `tests` hold."""

    item: Symbol
    loops: tuple[int, ...]
    tests: tuple[int, ...] = ()


class Function(NamedTuple):
    call: Callable[[Symbol], Symbol]


class PendingQuery(NamedTuple):
    """A query that has not run yet. `readable` gives the policies' condition for its own."""

    source: Source
    readable: Callable[[int], int]
    condition: int
    steps: tuple[Step, ...] = ()
    stages: tuple[tuple[Stage, tuple[Symbol, ...]], ...] = ()
    policies: Sequence[PolicyFilter] = ()


Symbol = int | Choice | Record | Listed | Items | Function | PendingQuery
"""An int is the position of a term."""

_OTHER_VALUE = "a computed collection"
_MOST_STEPS = 20_000
"""Bounds the work for one handler, since inlining and branches can grow exponentially."""


class TermBuilder:
    """Builds the terms of one plan. `tests` hold wherever the trace currently is."""

    def __init__(self) -> None:
        self.terms = Terms()
        self.tests: tuple[int, ...] = ()
        self._positions: dict[tuple[Term, type], int] = {}
        self._obstacles: list[str] = []
        """For each term, the expression that keeps a statement from computing it, or ""."""
        self._steps = 0
        self.known_fields: dict[tuple[int, str | int], int] = {}
        """The terms that stand for some fields of other terms."""
        self.unit, self.true, self.false = map(self.constant, (None, True, False))

    def count_step(self) -> None:
        """Raise Unplannable if the trace has become too long."""
        self._steps += 1
        if self._steps > _MOST_STEPS:
            raise Unplannable("it has too many paths")

    def add(self, op: str, detail: object = None, *inputs: Symbol) -> int:
        """Return the position of a term."""
        self.count_step()
        term = Term(op, detail, tuple(map(self.term, inputs)))
        if (key := (term, type(detail))) not in self._positions:
            self._positions[key] = self.terms.add(term)
            needed = () if op in r.READS else term.inputs[: 1 if op == r.COLLECT else None]
            inherited = next(filter(None, (self._obstacles[at] for at in needed)), "")
            self._obstacles.append(str(detail) if op == r.UNKNOWN else inherited)
        return self._positions[key]

    def constant(self, value: object) -> int:
        return self.add(r.CONSTANT, value)

    def unknown(self, node: n.Node) -> int:
        shown = f"`{text_of(node)}`" if isinstance(node, n.Expr) else "a value"
        return self.add(r.UNKNOWN, f"{shown} in line {node.span.line}")

    def term(self, value: Symbol) -> int:
        """Return the term of a value."""
        match value:
            case int():
                return value
            case Choice():
                return self.add(r.IF, None, *value)
            case Listed(items):
                return self.add(r.LIST, None, *items)
            case Items(item, loops, tests):
                return self.add(r.COLLECT, None, item, self.all_of(*tests), *loops)
        return self.add(r.UNKNOWN, _OTHER_VALUE)

    def is_given(self, *values: Symbol) -> bool:
        return self.terms.given.issuperset(map(self.term, values))

    def operand(self, value: Symbol) -> int:
        """Return the term of a key or a bound. Raises Unplannable if no statement can know it."""
        if obstacle := self._obstacles[term := self.term(value)]:
            raise Unplannable(f"a read depends on {obstacle}, which only the handler can compute")
        return term

    def read(self, op: str, detail: object, *inputs: int) -> int:
        return self.add(op, detail, self.all_of(*self.tests), *inputs)

    def all_of(self, *tests: int) -> int:
        parts = [test for test in dict.fromkeys(tests) if test != self.true]
        return self.add(r.AND, None, *parts) if parts[1:] else parts[0] if parts else self.true

    def negated(self, test: Symbol) -> int:
        return self.add(r.NOT, None, test)

    def is_unit(self, value: Symbol) -> int:
        def test(branch: Symbol) -> int:
            return self.add(r.CALL, "==", branch, self.unit) if type(branch) is int else self.false

        return self.term(self.each_branch(value, test))

    def coalesced(self, value: Symbol) -> Symbol:
        """Return the branches of `??` as one term if they are scalars, so that they are one key."""

        def is_term(branch: Symbol) -> bool:
            self.count_step()
            return all(map(is_term, branch)) if isinstance(branch, Choice) else type(branch) is int

        is_joined = isinstance(value, Choice) and value.test == self.is_unit(value.otherwise)
        if isinstance(value, Choice) and is_joined and is_term(value):
            return self.add(r.CALL, "??", value.otherwise, value.then)
        return value

    def under(self, tests: tuple[int, ...], trace: Callable[[], Symbol]) -> Symbol:
        """Return the result of tracing code that runs only if further tests hold."""
        outer, self.tests = self.tests, self.tests + tests
        value, self.tests = trace(), outer
        return value

    def each_branch(self, value: Symbol, trace: Callable[[Symbol], Symbol]) -> Symbol:
        """Apply an operation to each alternative of a value."""
        if not isinstance(value, Choice):
            return trace(value)
        test, then, otherwise = value
        return choice(
            test,
            self.under((test,), lambda: self.each_branch(then, trace)),
            self.under((self.negated(test),), lambda: self.each_branch(otherwise, trace)),
        )

    def field(self, value: Symbol, name: str | int) -> Symbol:
        """Return a field of a Map, or an item of a List."""
        match value:
            case Choice():
                return self.each_branch(value, lambda branch: self.field(branch, name))
            case Record(fields) if isinstance(name, str) and name in fields:
                return fields[name]
            case Record(_, rest):
                options = [self.field(part, name) for part in reversed(rest)]
                first, *others = [one for one in options if one != self.unit] or [self.unit]
                return self.add(r.CALL, "??", first, *others) if others else first
            case Listed(items) if isinstance(name, int) and -len(items) <= name < len(items):
                return items[name]
            case Items(item) if isinstance(name, int):
                return item
            case int() if (value, name) in self.known_fields:
                return self.known_fields[value, name]
        return self.unit if value == self.unit else self.add(r.FIELD, name, value)

    def structure(self, value: object) -> Symbol:
        """Return the symbol for nested dicts and lists of terms, in which None is `()`."""
        if isinstance(value, dict):
            return Record({name: self.structure(field) for name, field in value.items()})
        if isinstance(value, list):
            return Listed(tuple(map(self.structure, value)))
        return value if isinstance(value, int) else self.unit

    def fixed_value(self, condition: int, column: str) -> int:
        """Return the operand of the `==` with which a condition fixes a column, or else `()`."""
        op, detail, inputs = self.terms[condition]
        if op == r.COMPARE and detail == Criterion(column, EQUAL):
            return inputs[0]
        parts = inputs if op in (r.AND, r.OR) else inputs[1:] if op == r.IF else ()
        values = [self.fixed_value(part, column) for part in parts]
        if op == r.OR:
            return values[0] if len({*values}) == 1 else self.unit
        first, *others = [value for value in values if value != self.unit] or [self.unit]
        if op == r.IF and first != self.unit:
            return self.term(choice(inputs[0], *values))
        return self.add(r.CALL, "??", first, *others) if others else first

    def finished(self) -> Terms:
        """Return the reads, with only the terms that they need."""
        needed = {at for at, term in enumerate(self.terms) if term.op in r.READS}
        for at in reversed(range(len(self.terms))):
            needed.update(self.terms[at].inputs if at in needed else ())
        moved = {old: new for new, old in enumerate(sorted(needed))}
        return Terms(
            Term(op, None if op == r.UNKNOWN else detail, tuple(moved[at] for at in inputs))
            for op, detail, inputs in (self.terms[at] for at in moved)
        )


def choice(test: int, then: Symbol, otherwise: Symbol) -> Symbol:
    is_same = then is otherwise or (type(then) is int and then == otherwise)
    return then if is_same else Choice(test, then, otherwise)
