"""Guesses that a stored counter equals a count or a sum of rows.

    handler: tickets.set(next_id(), { event })
             events.set(event, { ...e, left: e.left - 1 })
    guess:   e.places - e.left == count(t => t.event == e.id), for each event e

A guess combines a total of the rows that refer to the counter with a reading of the counter, which
counts up from zero or down from a limit. Like every `Fact`, it is stated as its violation.
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import combinations, islice, product
from typing import NamedTuple

from ..limits import COUNTER_ATTEMPTS, COUNTER_GUESSES, RELATED_FIELDS
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..results import SeenState
from ..smt import terms as t
from ..smt.terms import ONE, TRUE, ZERO, Term
from ..symbolic.functions import key_number
from ..symbolic.keys import components, is_valid
from ..symbolic.steps import Step
from .facts import is_about_state, leaves
from .properties import KEY
from .queries import Fact
from .relations import is_seen
from .row_facts import Flows, at_key

_CHILD = t.variable("counted row")


class _Counter(NamedTuple):
    """A number that handlers adjust, in each row of a slot or in the one with a literal `key`."""

    slot: Table
    column: Term
    key: Term
    written: list[Term]
    steps: list[Step]  # that adjust it


class _Link(NamedTuple):
    """The row of `table` at `_CHILD` belongs to a counter if it has these parts of its key."""

    table: Table
    parts: dict[Term, Term]


class CounterGuesses:
    """The guesses about the counters among some tables that may help to prove a `rule`."""

    def __init__(
        self,
        context: Context,
        steps: Sequence[Step],
        names: Collection[str],
        rule: Term,
        states: Sequence[SeenState],
    ) -> None:
        self._context = context
        self._rule = rule
        self._states = states
        self._steps = [step for step in steps if step.may_write(names)]
        tables = [x for x in context.tables if x.name in names and context.types.at(x, ())]
        self._tables = [table for table in tables if not context.program.is_generated(table.name)]
        self._flows = Flows(context, self._steps, self._tables)
        self._keyed = Fact(rule).keyed
        self._read = set(map(at_key, t.subterms([rule])))

    def by_counter(self, suspect: Step) -> Iterator[Iterator[Term]]:
        """Yield the likeliest guesses for each counter, first those that the `suspect` tests."""
        conditions = [suspect.result.condition, *(x.guard for x in suspect.run.now.writes)]
        tested = self._read.union(map(at_key, t.subterms(conditions)))
        for counter in sorted(self._counters(), key=lambda counter: counter.column not in tested):
            if counter.column not in tested and not self._rule.height:
                return  # Neither the failure nor a total depends on the remaining ones.
            guesses = dict.fromkeys(islice(self._guesses(counter), COUNTER_GUESSES))
            unrefuted = (x for x in guesses if not is_seen(self._context, x, self._states))
            yield islice(unrefuted, COUNTER_ATTEMPTS)

    def _counters(self) -> Iterator[_Counter]:
        for slot in (table for table in self._tables if table.kind == "slot"):
            for column in self._flows.numbers(slot):
                yield from self._counters_in(slot, column)

    def _counters_in(self, slot: Table, column: Term) -> list[_Counter]:
        by_key: dict[Term, _Counter] = {}
        for step in self._steps:
            for write in step.run.now.writes:
                if write.table is not slot or not (write.key and write.value):
                    continue
                key = write.key if write.key.op == "constant" else KEY
                counter = by_key.setdefault(key, _Counter(slot, column, key, [], []))
                stored = list(leaves(v.descend(write.value, column.data.path, ()).number))
                counter.written.extend(stored)
                if any(_adjusts(number, column) for number in stored):
                    counter.steps.append(step)
        return [counter for counter in by_key.values() if counter.steps]

    def _guesses(self, counter: _Counter) -> Iterator[Term]:
        links = list(self._links(counter))
        readings = list(product(self._readings(counter), self._guards(counter)))
        stated = list(product(self._stated_totals(counter, links), readings))
        for total, (reading, guard) in stated:
            yield t.and_(guard, t.not_(t.eq(reading, total)))
        # The counter may include more than the rule does, such as rows that have expired.
        for total, (reading, guard) in stated:
            yield t.and_(guard, t.lt(reading, total))
        for total in (*self._totals(counter, link) for link in links):
            for reading, guard in readings:
                yield t.and_(guard, t.not_(t.eq(reading, total)))

    # --- The counter ------------------------------------------------------------------------------

    def _readings(self, counter: _Counter) -> Iterator[Term]:
        """Yield the amounts that a counter may stand for. Without its row, that is zero."""
        exists = self._flows.defined(counter.column)
        fields = (*self._flows.numbers(slot) for slot in self._owners(counter))
        limits = [x for x in fields if x is not counter.column and x.sort == counter.column.sort]
        limits.sort(key=lambda field: field not in self._read)
        starts = list(dict.fromkeys(*_starts(number) for number in counter.written))
        limits = [*(start for start in starts if start.data > 0), *limits[:RELATED_FIELDS]]
        downwards = [t.sub(limit, counter.column) for limit in limits]
        if any(start.data in (0, 1) for start in starts):
            amounts = [counter.column, *downwards]
        else:
            amounts = [*downwards, counter.column]
        for amount in amounts:
            yield t.substitute(t.ite(exists, amount, ZERO), KEY, counter.key)

    def _owners(self, counter: _Counter) -> list[Table]:
        """Return the slot of a counter, and the others that may have the same keys."""
        owners = [counter.slot]
        for slot in (x for x in self._tables if x.kind == "slot" and x is not counter.slot):
            has_same_type = is_valid(slot, KEY) is is_valid(counter.slot, KEY)
            is_in_rule = has_same_type and slot.name in self._keyed
            is_child = any(key is not KEY for key in self._flows.keys(slot, counter.slot))
            if (is_in_rule and not is_child) or KEY in self._flows.keys(counter.slot, slot):
                owners.append(slot)
        return owners

    def _guards(self, counter: _Counter) -> list[Term]:
        """Return the keys for which a counter may be right: all, or those that have a row."""
        if counter.key is not KEY:
            return [TRUE]
        own, *others = (BEFORE.has(slot.name, KEY) for slot in self._owners(counter))
        is_key = is_valid(counter.slot, KEY)
        is_field = bool(counter.column.data.path)
        return [own, is_key, *others] if is_field else [is_key, *others, own]

    # --- The counted rows -------------------------------------------------------------------------

    def _links(self, counter: _Counter) -> Iterator[_Link]:
        """Yield the ways in which rows that matter to the rule may refer to a counter."""
        used = {*step.run.tables_read for step in counter.steps}
        used.update(*step.run.tables_written for step in counter.steps)
        if counter.column not in self._read:
            used.intersection_update(t.tables_of(self._rule))
        for table in (x for x in self._tables if x.name in used and x.kind in ("slot", "log")):
            if counter.key is not KEY:
                if table is not counter.slot:
                    yield _Link(table, {})
                continue
            for key in self._flows.keys(table, counter.slot):
                if key is not KEY:
                    yield _Link(table, _key_parts(counter.slot, t.substitute(key, KEY, _CHILD)))

    def _stated_totals(self, counter: _Counter, links: Sequence[_Link]) -> Iterator[Term]:
        """Yield the totals in the rule, for the key of a counter instead of the rule's own row.

        They keep their form, because the solver sees at no cost that such sums are equal.
        """
        parts = {**link.parts for link in links}
        is_same_key = any(slot.name in self._keyed for slot in self._owners(counter))
        for term in t.subterms([self._rule]):
            is_length = t.has_role(term, "column") and term.data.part == "size"
            if not (term.op == "sum" or is_length):
                continue
            total = term if is_length else _for_key(term, parts)
            if counter.key is KEY:
                fits = total.free == {KEY} and (is_same_key or total is not term)
            else:
                fits = not total.free
            if fits and is_about_state(total):
                yield total

    def _totals(self, counter: _Counter, link: _Link) -> Iterator[Term]:
        """Yield the counts and sums of the linked rows: of all, and then of those in a status."""
        has = BEFORE.has(link.table.name, _CHILD)
        belongs = t.and_(has, *(t.eq(own, part) for own, part in link.parts.items()))
        weights = [ONE]
        if not _moves_by_one(counter):
            weights = [*self._flows.numbers(link.table)[:RELATED_FIELDS], ONE]
        for condition in self._conditions(link.table):
            is_counted = t.and_(belongs, t.substitute(condition, KEY, _CHILD))
            for weight in weights:
                yield t.total(_CHILD, t.ite(is_counted, t.substitute(weight, KEY, _CHILD), ZERO))

    def _conditions(self, table: Table) -> Iterator[Term]:
        yield TRUE
        machines = [
            machine
            for machine in self._tables
            if machine.kind == "machine"
            if KEY in (*self._flows.keys(table, machine), *self._flows.keys(machine, table))
        ]
        statuses = [*self._flows.own_statuses(x) for x in (table, *machines)]
        statuses += self._flows.null_tests(table)
        for size in range(1, max(map(len, statuses), default=0)):
            for tests in (tests for tests in statuses if size < len(tests)):
                yield from (t.or_(*chosen) for chosen in combinations(tests, size))


def _adjusts(number: Term, column: Term) -> bool:
    """Return whether a stored number is a new count, or is computed from the old value."""
    return number.op == "sum" or (number.op == "+" and column in map(at_key, t.subterms([number])))


def _moves_by_one(counter: _Counter) -> bool:
    additions = (number for number in counter.written if number.op == "+")
    return any(x.args[-1].op == "constant" and abs(x.args[-1].data) == 1 for x in additions)


def _starts(number: Term) -> list[Term]:
    """Return the literals with which a counter may start, as in `5` and `(left[id] ?? 5) - 1`."""
    old = number.args[0] if number.op == "+" else number
    return [leaf for leaf in leaves(old) if leaf.op == "constant"]


def _key_parts(slot: Table, key: Term) -> dict[Term, Term]:
    """Map the values that make up a key of a slot to the same parts of `KEY`."""
    if slot.components and t.is_call(key, "tuple"):
        return dict(zip(key.args, components(slot.components, KEY), strict=True))
    if slot.has_int_keys and key.op == "text":
        return {key.args[0]: key_number(KEY)}
    return {key: KEY}


def _for_key(total: Term, parts: dict[Term, Term]) -> Term:
    """Return a sum whose rows are compared with the `parts` of `KEY` instead of other values."""

    def change(test: Term, args: tuple[Term, ...]) -> Term | None:
        if test.op == "=" and args[0] in parts:
            return t.eq(args[0], parts[args[0]])
        if test.op == "=" and args[1] in parts:
            return t.eq(parts[args[1]], args[1])
        return None

    return t.total(_CHILD, t.rewriter(change)(t.summand(total, _CHILD)))
