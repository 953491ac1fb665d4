"""Turns an obligation and a list of facts into a quantifier-free query.

The invariant is assumed at the keys that the step touches, and checked at one arbitrary key.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice

from . import terms as t
from .axioms import axioms
from .execution import Checkpoint, Obligation
from .limits import INSTANCES
from .properties import KEY
from .solver import Script
from .state import State
from .sums import Sums
from .tables import Table
from .terms import TRUE, Symbol, Term

GOAL = t.apply(Symbol("input", "_id"), "String")
"""The key at which the invariant is checked."""


@dataclass(frozen=True, eq=False)
class Fact:
    """A statement about `KEY` in a state. A lemma says that some facts never hold together.

    The fact of a property is that it is violated. Lemmas of two facts need both to be `pairable`.
    """

    term: Term
    pairable: bool = False

    @cached_property
    def tables(self) -> tuple[str, ...]:
        return t.tables_of(self.term)

    @cached_property
    def has_unknowns(self) -> bool:
        return any(t.has_role(term, "unknown") for term in t.subterms([self.term]))

    def in_state(self, state: State, version: str) -> Term:
        """Return the fact in a state. Its unknowns, such as the time, differ in each `version`."""

        def renamed(term: Term, args: tuple[Term, ...]) -> Term | None:
            if not t.has_role(term, "unknown"):
                return None
            return t.apply(term.data._replace(version=version), term.sort, *args)

        term = t.rewriter(renamed)(self.term) if self.has_unknowns else self.term
        return state.resolve(term) if any(name in state.layers for name in self.tables) else term


def mask_of(indexes: Iterable[int]) -> int:
    return sum(1 << index for index in indexes)


def concerned(facts: Sequence[Fact], point: Checkpoint) -> int:
    """Return the facts of which a lemma must have one to apply at a checkpoint, as a bit mask."""
    tables = point.tables
    return mask_of(
        at for at, fact in enumerate(facts) if tables is None or set(tables) & set(fact.tables)
    )


@dataclass(frozen=True)
class Instance:
    """The names of all facts at one key and checkpoint, which is reached if `condition` holds."""

    condition: str
    concerned: int
    facts: list[str]


class Query:
    """An obligation for some facts. `changed` masks those that its goal must check."""

    def __init__(
        self, obligation: Obligation, facts: Sequence[Fact], tables: Mapping[str, Table]
    ) -> None:
        self._obligation, self._facts, self._tables = obligation, facts, tables
        self._assumed = [
            [fact.in_state(point.state, str(at)) for fact in facts]
            for at, point in enumerate(obligation.assumed)
        ]
        self.after = [fact.in_state(obligation.goal.state, "goal") for fact in facts]
        certain = [
            terms
            for point, terms in zip(obligation.assumed, self._assumed, strict=True)
            if point.condition is TRUE and point.tables is None
        ]
        self.concerned = concerned(facts, obligation.goal)
        self.changed = 0 if obligation.goal.condition is t.FALSE else self._all_facts()
        if certain:
            self.changed &= mask_of(
                at for at, term in enumerate(self.after) if term is not certain[-1][at]
            )
        self.script = Script()
        self.instances: list[Instance] = []
        self.goal: list[str] = []
        self.touched: list[Term] = []

    def _all_facts(self) -> int:
        return (1 << len(self._facts)) - 1

    def prepare(self) -> None:
        """Fill `script`, `instances`, `goal` and `touched`, which has the ground condition and goal."""
        if self.goal:
            return
        goal = _at(self.after, GOAL)
        points = self._obligation.assumed
        touched = [*goal, self._obligation.goal.condition]
        keys = self._keys([*touched, *(point.condition for point in points)])
        rows = [(at, _at(terms, key)) for key in keys for at, terms in enumerate(self._assumed)]
        sums = Sums(touched, [term for _, terms in rows for term in terms])
        self.touched = [sums.ground(term) for term in touched]
        in_goal = sums.count
        for _, terms in rows[: len(points)]:  # Witnesses are needed only at the first key.
            for term in terms:
                sums.ground(term)
        facts = sums.comparisons(in_goal)
        rows += (
            (at, _at(one, key)) for key in sums.witnesses for at, one in enumerate(self._assumed)
        )
        rows = [(at, [sums.ground(term) for term in terms]) for at, terms in rows]
        conditions = [sums.ground(point.condition) for point in points]
        facts += (self.touched[-1], *sums.bounds())
        everything = [*facts, *self.touched, *conditions, *(one for _, row in rows for one in row)]
        for fact in (*facts, *axioms(everything, self._tables)):
            self.script.require(fact)
        name = self.script.name
        self.goal = [name(term) for term in self.touched[:-1]]
        masks = [concerned(self._facts, point) for point in points]
        self.instances = [
            Instance(name(conditions[at]), masks[at], [name(term) for term in terms])
            for at, terms in rows
        ]

    def _keys(self, touched: list[Term]) -> list[Term]:
        """Return the keys at which to assume the invariant."""
        keyed = [fact for fact in self._facts if fact.term.free]
        tables = {name for fact in keyed for name in fact.tables}
        compares_values = any(fact.term.height for fact in keyed)
        keys: dict[Term, None] = {GOAL: None}
        others: dict[Term, None] = {}
        for term in t.subterms(touched[::-1]):
            if t.has_role(term, "column") and not term.args[0].free:
                (keys if term.data.name in tables else others)[term.args[0]] = None
            if term.op == "=" and term.free and term.args[0].sort == "String":
                others.update({arg: None for arg in term.args if not arg.free})
        return list(islice(keys | others if compares_values else keys, INSTANCES))


def _at(terms: list[Term], key: Term) -> list[Term]:
    done: dict[Term, Term] = {}
    return [t.substitute(term, KEY, key, done) for term in terms]
