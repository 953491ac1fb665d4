"""Turns an obligation and a list of facts into a quantifier-free query.

The invariant is assumed at the keys that the step touches, and checked at one arbitrary key. Sets
of facts are bit masks over their indexes.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from typing import Literal

from ..limits import FEW_FACTS, INSTANCES
from ..memory_model.state import BEFORE, HAS
from ..memory_model.tables import Table
from ..smt import terms as t
from ..smt.digests import digest_of, fields_digest, term_digest
from ..smt.solver import Script, Solver, SolverError
from ..smt.sums import Sums, compared_keys
from ..smt.terms import TRUE, Path, Symbol, Term
from ..symbolic.axioms import axioms
from ..symbolic.execution import Checkpoint, Obligation
from .properties import KEY

GOAL = t.apply(Symbol("input", "_id"), "String")
"""The key at which the invariant is checked."""
Statement = tuple[Term, str]
"""What identifies a fact: its term and its loop."""
Versions = frozenset[tuple[str, str]]
"""Tables, each with the version of its columns."""


@dataclass(frozen=True, eq=False)
class Fact:
    """A statement about `KEY` in a state. A lemma says that some facts never hold together.

    The fact of the property with the number `rule` is that it is violated. Lemmas of two facts need
    both to be `pairable`. No transaction commits with a fact that `is_rejected`, and one that
    `is_given` is already proved never to hold. A fact with a `home` is about a row of that table.

    The scope "changes" also sees the state before the transaction. Stored data needs validation
    only for "states": "unique" has its own. A fact of the scope "loops" is about the head of its
    `loop`. A lemma need not hold at the heads of the loops in `waived`.
    """

    term: Term
    pairable: bool = False
    rule: int | None = None
    is_rejected: bool = False
    is_given: bool = False
    home: str = ""
    scope: Literal["states", "changes", "loops", "unique"] = "states"
    loop: str = ""
    waived: frozenset[str] = frozenset()
    is_counter: bool = False  # whether it relates a stored number to a total of rows

    @property
    def statement(self) -> Statement:
        return self.term, self.loop

    @cached_property
    def digest(self) -> str:
        # A new rule in another module changes the number, on which no formula depends.
        is_rule = self.rule is not None
        term = term_digest(self.term)
        return fields_digest(self, term=term, rule=is_rule, waived=sorted(self.waived))

    def concerns(self, point: Checkpoint) -> bool:
        """Return whether the lemma of this fact is required and assumed at a checkpoint."""
        if self.loop:
            return self.loop == point.loop
        if point.tables is None:
            return True
        return point.loop not in self.waived and not self.tables.isdisjoint(point.tables)

    @cached_property
    def fields(self) -> frozenset[tuple[str, Path]]:
        """The fields that the fact reads, in its home if it has one."""
        return frozenset(one for one in _fields([self.term]) if self.home in (one[0], ""))

    @cached_property
    def tables(self) -> frozenset[str]:
        return frozenset(t.tables_of(self.term))

    @cached_property
    def keyed(self) -> frozenset[str]:
        """The tables that the fact reads at `KEY`."""
        columns = (term for term in t.subterms([self.term]) if t.has_role(term, "column"))
        return frozenset(term.data.name for term in columns if term.args[0] is KEY)

    @cached_property
    def summed_rows(self) -> frozenset[str]:
        """The tables without whose row at `KEY` a fact with sums is false."""
        names = self.keyed if self.term.height and not self.pairable else ()
        missing = {name: {BEFORE.has(name, KEY): t.FALSE} for name in names}
        return frozenset(x for x in names if t.replace(self.term, missing[x]) is t.FALSE)

    def at(self, point: Checkpoint) -> Term:
        """Return the fact at a checkpoint.

        A property is proved for all values of its unknowns, such as the time. It can therefore be
        assumed for the same values as those for which it is checked.
        """
        if self.loop:
            return point.rebase(self.term) if point.rebase and self.concerns(point) else t.FALSE
        state = point.state
        found = self.term if self.tables.isdisjoint(state.layers) else state.resolve(self.term)
        return point.origin.as_origin(found) if self.scope == "changes" else found


def mask_of(indexes: Iterable[int]) -> int:
    return sum(1 << index for index in indexes)


def bits(mask: int) -> Iterator[int]:
    while mask:
        lowest = mask & -mask
        yield lowest.bit_length() - 1
        mask ^= lowest


@dataclass(frozen=True)
class Instance:
    """The names of some facts at one key and checkpoint, which is reached if `condition` holds.

    A lemma applies if all its facts have a name, and one of them is `concerned`.
    """

    condition: str
    concerned: int
    names: dict[int, str]


@dataclass(frozen=True)
class GroundQuery:
    """A query without quantifiers and sums. `terms` are those of the goal."""

    script: Script
    assumed: list[Instance]
    goal: Instance
    terms: dict[int, Term]

    @cached_property
    def facts(self) -> int:
        """The facts that occur in it."""
        return mask_of({*one.names for one in (*self.assumed, self.goal)})


class InductionQuery:
    """An obligation for some facts. `changed` are those that the step may change.

    `ground` is about the `live` facts. If it `is_local`, it assumes them only for the versions of
    tables that the goal reads, and leaves out the earlier loops of a long step.
    """

    def __init__(
        self,
        obligation: Obligation,
        facts: Sequence[Fact],
        tables: Mapping[str, Table],
        is_transaction: bool,
        is_local: bool = False,
    ) -> None:
        self._is_local = is_local
        self._points, self._goal = obligation.assumed, obligation.goal
        self._on_path = obligation.on_path
        self._facts, self._tables, self.loop = facts, tables, obligation.goal.loop
        self.is_for_other_process = self._goal.tables is not None and not self.loop
        loops = {"", self.loop, *(point.loop for point in self._points)}
        self._reached = mask_of(at for at, fact in enumerate(facts) if fact.loop in loops)
        self._pairable = mask_of(at for at, fact in enumerate(facts) if fact.pairable)
        self.live: int | None = None
        self._ground: GroundQuery | None = None
        concerned = self._concerned(self._goal)
        self.after = {
            at: fact.at(self._goal)
            for at, fact in enumerate(facts)
            if not fact.is_given and (fact.pairable or concerned >> at & 1)
        }
        commits = is_transaction and self._goal.tables is None  # Otherwise it is at a loop head.
        self._rejected = mask_of(at for at, one in enumerate(facts) if commits and one.is_rejected)
        self.concerned = concerned & ~self._rejected
        certain = [p for p in self._points if p.condition is TRUE and p.tables is None]
        facts_after = {} if self._goal.condition is t.FALSE else self.after
        self.changed = mask_of(
            at
            for at, after in facts_after.items()
            if not certain or after is not facts[at].at(certain[-1])
            if after is not t.FALSE or facts[at].pairable
        )

    def _concerned(self, point: Checkpoint) -> int:
        return mask_of(at for at, fact in enumerate(self._facts) if fact.concerns(point))

    @cached_property
    def _concerned_before(self) -> list[int]:
        return [self._concerned(point) for point in self._points]

    @cached_property
    def _before(self) -> list[dict[int, Term]]:
        """The facts that may be assumed at each earlier checkpoint."""
        return [
            {at: self._on_path(self._facts[at].at(point)) for at in bits(self._with_pairs(mask))}
            for point, mask in zip(self._points, self._concerned_before, strict=True)
        ]

    @cached_property
    def digest(self) -> str:
        """A digest of the formulas of the step and the facts, which with `live` decide `ground`."""
        points = zip((*self._points, self._goal), (*self._before, self.after), strict=True)
        formulas = [
            (self._concerned(x), [*terms], *map(term_digest, (x.condition, *terms.values())))
            for x, terms in points
        ]
        terms = [point.condition for point in (*self._points, self._goal)]
        terms += (*facts.values() for facts in (*self._before, self.after))
        declared = [x.digest for x in self._facts], _table_digests(terms, self._tables)
        own = term_digest(self._goal.path), self._is_local
        return digest_of(formulas, declared, self.changed, self._rejected, own)

    def restrict(self, live: int) -> None:
        """Make `ground` cover at least these facts. It is rebuilt if it has many more."""
        live &= self._reached
        if self.live is None or 3 * live.bit_count() < 2 * self.live.bit_count():
            self.live, self._ground = live, None

    def release(self) -> None:
        """Free `ground`, which is large and is rarely needed again."""
        self._ground = None

    @property
    def ground(self) -> GroundQuery:
        assert self.live is not None
        self._ground = self._ground or self._build(self.live)
        return self._ground

    def _build(self, live: int) -> GroundQuery:
        changed = bits(self._with_pairs(self.changed & live))
        goal = _at({at: self._on_path(self.after[at]) for at in changed}, GOAL)
        conditions = [self._on_path(point.condition) for point in self._points]
        reaches = t.and_(self._goal.path, self._on_path(self._goal.condition))
        touched = [*goal.values(), reaches]
        of_properties = [term for at, term in goal.items() if self._facts[at].rule is not None]
        near = _versions(goal.values()) if self._is_local else None
        uses = _uses([reaches, *conditions, *goal.values()], near)
        wanted = _uses(of_properties)
        keys = [key for key in uses if key in wanted or not _follows_goal(key)]
        general = [self._facts[at].term for at in bits(live) if not self._facts[at].home]
        read = _fields([*touched, *conditions, *general])
        used = mask_of(at for at in bits(live) if _overlaps(self._facts[at].fields, read))
        rows = self._rows(used, {key: uses[key] for key in islice(keys, INSTANCES)}, near)
        sums = Sums(touched, [*terms.values() for _, terms in rows])
        goal = {at: sums.ground(term) for at, term in goal.items()}
        required = [] if self._is_local else [sums.ground(reaches)]
        required += (t.not_(term) for at, term in goal.items() if self._rejected >> at & 1)
        in_goal = sums.count
        for _, terms in rows[: len(self._points)]:  # Only the sums at `GOAL` get witnesses.
            for term in terms.values():
                sums.ground(term)
        required += sums.comparisons(in_goal)
        counters = [at for at in bits(used) if self._facts[at].is_counter]
        required += sums.signs(row[at] for _, row in rows for at in counters if at in row)
        uses = _uses(required, near)
        if self._is_local:  # Its sums come last, so that they get no witnesses.
            required.append(sums.ground(reaches))
        rows += self._rows(used, {key: uses[key] for key in sums.witnesses if key in uses}, near)
        of_rows = mask_of(
            at for at in bits(used) if self._facts[at].home and not self._facts[at].term.height
        )
        referred = (x for x in uses if not set(sums.witnesses).isdisjoint(t.subterms(x.args)))
        rows += self._rows(of_rows, {key: uses[key] for key in islice(referred, INSTANCES)}, near)
        rows = [(point, {at: sums.ground(one) for at, one in row.items()}) for point, row in rows]
        conditions = [sums.ground(condition) for condition in conditions]
        return self._query([*required, *sums.bounds()], goal, conditions, rows)

    def _query(
        self,
        required: list[Term],
        goal: dict[int, Term],
        conditions: list[Term],
        rows: list[tuple[int, dict[int, Term]]],
    ) -> GroundQuery:
        """Return the script for terms without sums, with the axioms of their functions."""
        assumed = [*terms.values() for _, terms in rows]
        required += axioms([*required, *goal.values(), *conditions, *assumed], self._tables)
        script = Script()
        for term in required:
            script.require(term)

        def instance(condition: Term, concerned: int, terms: dict[int, Term]) -> Instance:
            names = {at: script.name(term) for at, term in terms.items()}
            return Instance(script.name(condition), concerned, names)

        instances = [
            instance(conditions[at], self._concerned_before[at], terms) for at, terms in rows
        ]
        return GroundQuery(
            script, instances, instance(TRUE, self._concerned(self._goal), goal), goal
        )

    def _with_pairs(self, mask: int) -> int:
        return mask | self._pairable if mask & self._pairable else mask

    @cached_property
    def _versions_before(self) -> list[dict[int, Versions]]:
        return [{at: _versions([term]) for at, term in terms.items()} for terms in self._before]

    def _rows(
        self, live: int, uses: dict[Term, set[str]], near: Versions | None
    ) -> list[tuple[int, dict[int, Term]]]:
        """Return the facts to assume at each checkpoint and key, given the tables read there."""
        facts, rows = self._facts, []
        general = mask_of(at for at in bits(live) if not facts[at].home)
        local = list(bits(live & ~general))
        referred = _references(facts[at].term for at in bits(live))
        for key, tables in uses.items():
            wanted = mask_of(at for at in bits(general) if _matters(facts[at], key, tables))
            homes = tables.union(*(facts[at].keyed for at in bits(wanted)))
            is_small = wanted and general.bit_count() <= FEW_FACTS
            wanted = general if is_small else self._with_pairs(wanted)
            wanted |= mask_of(at for at in local if facts[at].home in homes)
            if key is not GOAL:
                rows_at_key = tables.union(
                    *(facts[at].keyed for at in local if facts[at].home in tables)
                )
                rows_at_key.update(*(referred.get(field, ()) for field in _fields([key])))
                wanted &= ~mask_of(at for at in bits(wanted) if facts[at].summed_rows - rows_at_key)
            for number, before in enumerate(self._before):
                terms = {at: before[at] for at in bits(wanted) if at in before}
                if near is not None:
                    read = self._versions_before[number]
                    terms = {at: x for at, x in terms.items() if not read[at] or read[at] & near}
                rows.append((number, _at(terms, key)))
        return rows


def _table_digests(terms: Iterable[Term], tables: Mapping[str, Table]) -> list[str]:
    """Return the digests of the tables that the terms read, whose declarations add axioms."""
    return [tables[name].digest for name in t.tables_of(*terms)]


def _fields(terms: Iterable[Term]) -> set[tuple[str, Path]]:
    columns = (term.data for term in t.subterms(terms) if t.has_role(term, "column"))
    return {(one.name, one.path) for one in columns if one.part != HAS}


def _references(terms: Iterable[Term]) -> dict[tuple[str, Path], set[str]]:
    """Return for each field the tables that the terms read with it as a key."""
    tables: dict[tuple[str, Path], set[str]] = {}
    for term in t.subterms(terms):
        if t.has_role(term, "column") and term.data.part == HAS:
            for field in _fields(term.args):
                tables.setdefault(field, set()).add(term.data.name)
    return tables


def _overlaps(fields: frozenset[tuple[str, Path]], read: set[tuple[str, Path]]) -> bool:
    return not fields or not fields.isdisjoint(read)


def _matters(fact: Fact, key: Term, tables: set[str]) -> bool:
    """Return whether to assume a fact at a key, at which the query reads these tables."""
    if not fact.term.free:
        return key is GOAL
    if key is GOAL and (fact.rule is not None or fact.loop):
        return True
    return fact.term.height > 0 or not fact.keyed or not fact.keyed.isdisjoint(tables)


def _versions(terms: Iterable[Term]) -> Versions:
    columns = (term.data for term in t.subterms(terms) if t.has_role(term, "column"))
    return frozenset((column.name, column.version) for column in columns)


def _uses(terms: list[Term], near: Versions | None = None) -> dict[Term, set[str]]:
    """Return the tables that are read at each key. Values that a sum looks for are keys, too.

    With `near`, a key at which only other versions are read is left out.
    """
    uses: dict[Term, set[str]] = {GOAL: set()}
    far, close = set[Term](), {GOAL}
    for term in t.subterms(terms):
        if t.has_role(term, "column") and not term.args[0].free:
            uses.setdefault(term.args[0], set()).add(term.data.name)
            if near is not None and (term.data.name, term.data.version) not in near:
                far.add(term.args[0])
            else:
                close.add(term.args[0])
        elif term.op == "=" and term.free and term.args[0].sort == "String":
            uses.update({arg: set() for arg in term.args if not arg.free and arg not in uses})
    for total in filter(_is_sum_of_rows, t.subterms(terms)):
        # A write takes the old row out of a sum, even if the step has not read that row.
        for key in compared_keys(total):
            uses.setdefault(key, set()).update(t.tables_of(total))
    return {key: tables for key, tables in uses.items() if key in close or key not in far}


def _is_sum_of_rows(term: Term) -> bool:
    """Return whether this sums over a table's keys, and not over the items of a List."""
    if term.op != "sum":
        return False
    variable, body = term.args
    columns = (part for part in t.subterms([body]) if t.has_role(part, "column"))
    return any(column.args[0] is variable for column in columns)


def _follows_goal(key: Term) -> bool:
    return key is not GOAL and any(term is GOAL for term in t.subterms([key]))


def _at(terms: dict[int, Term], key: Term) -> dict[int, Term]:
    done: dict[Term, Term] = {}
    return {at: t.substitute(term, KEY, key, done) for at, term in terms.items()}


def script_of(formula: Term, tables: Mapping[str, Table]) -> Script:
    """Return a script that asserts a closed formula."""
    sums = Sums([formula], [])
    required = [sums.ground(formula), *sums.comparisons(0), *sums.bounds()]
    script = Script()
    for term in (*required, *axioms(required, tables)):
        script.require(term)
    return script


def may_hold(solver: Solver, formula: Term, tables: Mapping[str, Table]) -> bool:
    """Return False only if a closed formula is certain never to hold."""

    def inputs() -> object:
        return term_digest(formula), _table_digests([formula], tables)

    def check() -> bool:
        solver.load(script_of(formula, tables), [])
        return solver.check("true") != "unsat"

    if formula is t.FALSE:
        return False
    with suppress(SolverError, RecursionError):
        return solver.recall(inputs, check)
    return True
