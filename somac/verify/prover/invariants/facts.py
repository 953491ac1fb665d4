"""Guesses the facts from which lemmas are built. A bad guess costs time, but never soundness."""

from collections.abc import Collection, Iterator, Sequence
from itertools import combinations, product
from math import gcd
from typing import NamedTuple

from ..limits import CONSTANT_KEYS
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE, HAS
from ..memory_model.tables import RowTypes, Table
from ..memory_model.values import EXACT, STRING, Value
from ..smt import terms as t
from ..smt.terms import ITEM, ONE, TRUE, ZERO, Path, Term
from ..symbolic.execution import stored_row
from ..symbolic.steps import Step
from .properties import KEY
from .queries import Fact


class Location(NamedTuple):
    """A row or one of its fields. `value` is meaningful if `exists` holds."""

    table: Table
    path: Path
    key: Term
    exists: Term
    value: Value

    @property
    def is_number(self) -> bool:
        return self.value.may_be(*EXACT) and self.table.kind != "ids"

    @property
    def has_number(self) -> Term:
        return t.and_(self.exists, self.value.is_(*EXACT))

    @property
    def amount(self) -> Term:
        """The number, or zero if there is none."""
        return t.ite(self.has_number, self.value.only(*EXACT).number, ZERO)


class FactFinder:
    """Collects how the steps of a program use its tables, and proposes facts about them.

    Only the writers of the `cone` and one `rule` count, so other code cannot displace a guess.
    """

    def __init__(
        self, context: Context, steps: Sequence[Step], cone: Collection[str], rule: Term
    ) -> None:
        self._types, self._tables = context.types, context.tables.by_name
        self._steps = [x for x in steps if any(w.table.name in cone for w in x.run.now.writes)]
        self._rule = rule
        self._read = [term.data for term in t.subterms([rule]) if t.has_role(term, "column")]
        self._constant_keys: dict[str, dict[Term, None]] = {}
        self._has_other_keys: set[str] = set()
        self._siblings: set[tuple[str, str]] = set()
        self._written: dict[tuple[str, Path], dict[Term, None]] = {}
        for step in self._steps:
            self._study(step)

    def _study(self, step: Step) -> None:
        now = step.run.now
        users: dict[Term, dict[str, None]] = {}
        for table, key in (*now.reads, *((w.table, w.key) for w in now.writes if w.key)):
            users.setdefault(key, {})[table.name] = None
        compared: dict[Term, list[Term]] = {}
        for test in t.subterms([step.result.condition]):
            if test.op == "=" and test.args[1].op == "constant":
                compared.setdefault(test.args[0], []).append(test.args[1])
        for key, names in users.items():
            self._siblings.update(product(names, names))
            if key.op == "constant":
                for name in names:
                    self._constant_keys.setdefault(name, {})[key] = None
        for write in (write for write in now.writes if write.value is not None):
            if write.key is None or write.key.op != "constant":
                self._has_other_keys.add(write.table.name)
            for path in self._paths(write.table):
                value = v.descend(write.value or v.NULL, path, ())
                written = self._written.setdefault((write.table.name, path), {})
                for leaf in (*leaves(value.atom), *leaves(value.number)):
                    written.update(dict.fromkeys((leaf, *compared.get(leaf, ()))))

    def _paths(self, table: Table) -> list[Path]:
        own = (symbol.path for symbol in self._read if symbol.name == table.name)
        paths = dict.fromkeys((*self._types.read_by_steps.get(table.name, ()), *own))
        return [path for path in paths if ITEM not in path and self._types.at(table, path)]

    def _keys(self, table: Table) -> list[Term]:
        constants = list(self._constant_keys.get(table.name, ()))[:CONSTANT_KEYS]
        return [KEY, *constants] if table.name in self._has_other_keys else constants

    def _locations(self, table: Table, key: Term, guard: Term = TRUE) -> Iterator[Location]:
        return locations_of(self._types, table, self._paths(table), key, guard)

    def facts(self, names: Collection[str]) -> list[Fact]:
        """Return facts about these tables, the most promising first."""
        tables = [self._tables[name] for name in names if self._types.at(self._tables[name], ())]
        rows = [(table, key) for table in tables for key in self._keys(table)]
        locations = [*self._locations(table, key) for table, key in rows]
        conditions = [
            term
            for step in self._steps
            if any(write.table.name in names for write in step.run.now.writes)
            for term in (step.result.condition, *(write.guard for write in step.run.now.writes))
        ]
        pairable = [
            *(*row_tests(table, key, self._types) for table, key in rows),
            *_of_conditions([self._rule]),
            *(*self._of_content(location) for location in locations),
            *_of_conditions(conditions),
            *self._of_siblings(locations),
        ]
        ranges = [*self._of_range(location) for location in locations]
        others = [*item_signs(self._types, table) for table in tables]
        in_pairs = dict.fromkeys(pairable, True)
        found = {term: False for term in ranges if term not in in_pairs} | in_pairs
        found |= {term: False for term in others if term not in found}
        facts = (Fact(term, pairs) for term, pairs in found.items() if term.op != "constant")
        return [fact for fact in facts if all(name in names for name in fact.tables)]

    def _of_content(self, location: Location) -> Iterator[Term]:
        value, written = location.value, self._written.get((location.table.name, location.path), {})
        if value.may_be(v.BOOL):
            yield from _both_polarities(t.and_(location.exists, value.is_(v.BOOL)), value.truth)
        if value.may_be(v.UNIT) and len(value.cases) > 1:
            yield from _both_polarities(location.exists, value.is_(v.UNIT))
        if value.may_be(STRING, v.VARIANT):
            exists = t.and_(location.exists, value.is_(STRING, v.VARIANT))
            for term in written:
                if term.op == "constant" and term.sort == "String" and term is not t.EMPTY:
                    yield from _both_polarities(exists, t.eq(value.atom, term))
        if location.is_number:
            yield from _both_polarities(location.has_number, t.eq(value.number, ZERO))

    def _of_range(self, location: Location) -> Iterator[Term]:
        value = location.value
        yield from (
            t.and_(location.exists, value.is_(name))
            for name in value.cases
            if value.cases[name] is not TRUE
        )
        if not location.is_number:
            return
        written = self._written.get((location.table.name, location.path), {})
        constants = [term for term in written if term.op == "constant" and term.sort == "Int"]
        largest = max((1, *(term.data for term in constants)))
        tests = [t.lt(value.number, ZERO), t.le(value.number, ZERO), t.lt(ONE, value.number)]
        tests.append(t.lt(t.number(largest), value.number))
        unit = gcd(
            *(
                term.data
                for key, some in self._written.items()
                for term in some
                if key[0] == location.table.name and term.op == "constant" and term.sort == "Int"
            )
        )
        if unit > 1 and value.number.sort == "Int":
            tests.append(t.not_(t.eq(t.remainder(value.number, t.number(unit)), ZERO)))
        yield from (t.and_(location.has_number, test) for test in tests)

    def _of_siblings(self, locations: list[Location]) -> Iterator[Term]:
        """Yield comparisons of two numbers under the same key."""
        for a, b in combinations((location for location in locations if location.is_number), 2):
            is_related = (a.table.name, b.table.name) in self._siblings
            if (a.key is b.key and is_related) or not (a.key.free or b.key.free):
                yield from (t.lt(a.amount, b.amount), t.lt(b.amount, a.amount))


def item_signs(types: RowTypes, table: Table) -> Iterator[Term]:
    """Yield the facts that a number in a stored List is not positive."""
    row, position = stored_row(types, BEFORE, table, KEY), t.variable("item")
    for path in (path for path in types.paths(table) if path.count(ITEM) == 1):
        items = v.descend(row, path[: path.index(ITEM)], ())
        value = v.descend(row, path, [position])
        is_number = t.and_(items.member(position), value.is_(*EXACT))
        for test in (t.lt(value.number, ZERO), t.le(value.number, ZERO)):
            if value.may_be(*EXACT):
                yield t.and_(
                    BEFORE.has(table.name, KEY), t.exists(position, t.and_(is_number, test))
                )


def locations_of(
    types: RowTypes, table: Table, paths: Sequence[Path], key: Term, guard: Term = TRUE
) -> Iterator[Location]:
    """Yield the locations in a row at those paths that lead through no List."""
    row = stored_row(types, BEFORE, table, key)
    for path in (path for path in paths if ITEM not in path and table.kind != "machine"):
        parents = (v.descend(row, path[:at], ()).is_(v.MAP, v.VARIANT) for at in range(len(path)))
        exists = t.and_(guard, BEFORE.has(table.name, key), *parents)
        yield Location(table, path, key, exists, v.descend(row, path, ()))


def leaves(term: Term, through: Collection[str] = ("ite", "text")) -> Iterator[Term]:
    """Yield the terms among which a term chooses."""
    pending, seen = [term], {term}
    for one in pending:  # The list grows during iteration.
        if one.op not in through:
            yield one
            continue
        pending += (arg for arg in one.args[-2:] if arg not in seen)
        seen.update(one.args)


def _both_polarities(guard: Term, test: Term) -> Iterator[Term]:
    yield from (t.and_(guard, test), t.and_(guard, t.not_(test)))


def _orders(guard: Term, a: Term, b: Term) -> Iterator[Term]:
    yield from _both_polarities(guard, t.lt(a, b))
    yield from _both_polarities(guard, t.lt(b, a))


def row_tests(table: Table, key: Term, types: RowTypes) -> Iterator[Term]:
    """Yield the tests for each state of an entity, or else for a row and for its absence."""
    has = BEFORE.has(table.name, key)
    if table.kind == "machine":
        state = t.ite(has, stored_row(types, BEFORE, table, key).atom, t.string(table.states[0]))
        yield from (t.eq(state, t.string(name)) for name in table.states)
    elif table.kind != "ids":
        yield from _both_polarities(TRUE, has)


def _of_conditions(conditions: Sequence[Term]) -> Iterator[Term]:
    """Yield the tests that the program itself makes, for any key."""
    tests: dict[Term, None] = {}
    for term in t.subterms(conditions):
        is_comparison = term.op in ("=", "<=") and term.args[0].sort != "Bool"
        if is_comparison or (t.has_role(term, "column") and term.data.part == HAS):
            tests.update(dict.fromkeys(_generalized(term)))
    for test in tests:
        if test.op in ("=", "<=") and test.args[0].sort in ("Int", "Real"):
            yield from _orders(_guard(test), *test.args)
        else:
            yield from _both_polarities(_guard(test), test)


def _generalized(test: Term) -> Iterator[Term]:
    """Yield the test with one of its keys replaced by `KEY`, and without the amounts of a call."""
    inner = list(t.subterms([test]))
    amounts = {one: ZERO for one in inner if t.has_role(one, "input") and one.sort == "Int"}
    keys = dict.fromkeys(one.args[0] for one in inner if t.has_role(one, "column"))
    keys |= dict.fromkeys(one for one in inner if t.has_role(one, "input") and one.sort == "String")
    for key in keys:
        if key.op != "variable" or key in test.free:
            found = t.replace(test, amounts if key.op == "constant" else {**amounts, key: KEY})
            if found.free <= {KEY} and is_about_state(found):
                yield found
    if not test.free - {KEY} and test.height and is_about_state(found := t.replace(test, amounts)):
        yield found


def is_about_state(test: Term) -> bool:
    """Return whether a term depends on stored data, and on nothing else."""
    symbols = [term.data for term in t.subterms([test]) if term.op == "apply"]
    is_closed = all(one.role in ("column", "pure") and not one.version for one in symbols)
    is_closed &= all(one.part != v.IDENTITY for one in symbols)  # Stored data has none to validate.
    return is_closed and any(one.role == "column" for one in symbols)


def _guard(test: Term) -> Term:
    """Return the condition that the rows exist whose content a test takes for granted."""
    inner = dict.fromkeys(t.subterms([test]))
    rows = (term for term in inner if t.has_role(term, "column") and term.free <= {KEY})
    exist = (BEFORE.has(term.data.name, term.args[0]) for term in rows)
    return t.and_(*(has for has in exist if has not in inner))
