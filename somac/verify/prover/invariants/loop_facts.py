"""Guesses loop invariants. Like every `Fact`, each is stated as its violation."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import combinations, islice, product

from ..limits import LOOP_BOUNDS, LOOP_NUMBERS
from ..memory_model import values as v
from ..memory_model.state import State
from ..memory_model.tables import RowTypes, Table
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import ITEM, ZERO, Path, Term
from ..symbolic.execution import Write, stored_row
from ..symbolic.loop_heads import LoopHead
from ..symbolic.loops import increment
from ..symbolic.steps import Step
from .properties import KEY
from .queries import Fact


def loop_facts(types: RowTypes, steps: Sequence[Step]) -> Iterator[Fact]:
    """Yield the guesses about the variables of each loop, and about the rows that it visits."""
    for step in steps:
        for head in step.run.now.loops:
            rows = (*_of_visits(types, head, table) for table in head.tables)
            guesses = filter(head.is_about_head, (*_of_numbers(head, step), *rows))
            yield from _facts(head, (*head.guesses, *guesses))


def visit_facts(types: RowTypes, steps: Sequence[Step], names: Collection[str]) -> Iterator[Fact]:
    """Yield only the guesses about the rows of these tables that loops visit."""
    for head in (*step.run.now.loops for step in steps):
        for table in (table for table in head.tables if table.name in names):
            yield from _facts(head, filter(head.is_about_head, _of_visits(types, head, table)))


def exit_facts(fact: Fact, steps: Sequence[Step]) -> Iterator[Fact]:
    """Yield for each loop the guess that its step would preserve a fact if the loop ended now."""
    for step in steps:
        for point in (point for point in step.run.now.assumed if point.loop):
            for head in (head for head in step.run.now.loops if head.name == point.loop):
                guess = t.replace(fact.at(step.result), {head.again: t.FALSE})
                at_head = t.replace(fact.at(replace(point, state=head.exit)), {head.again: t.FALSE})
                if head.is_about_head(guess) and guess is not at_head:
                    yield from _facts(head, [guess])


def tally_facts(types: RowTypes, fact: Fact, steps: Sequence[Step]) -> Iterator[Fact]:
    """Guess that a number which a fact equates with nested sums has grown by the visited items."""
    for head in (head for step in steps for head in step.run.now.loops if fact.term.height > 1):
        for write, (name, path) in product(head.writes, sorted(fact.fields)):
            if write.table.name == name and ITEM not in path:
                yield from _facts(
                    head, filter(head.is_about_head, _tally(types, head, write, path))
                )


def _tally(types: RowTypes, head: LoopHead, write: Write, path: Path) -> Iterator[Term]:
    table, position = write.table, t.variable(f"item of {head.name}")
    if not (head.items and write.key and write.value):
        return

    def amount(state: State, key: Term) -> Term:
        return v.descend(stored_row(types, state, table, key), path, ()).number

    new, old = v.descend(write.value, path, ()).number, amount(head.exit, write.key)
    if old is not ZERO and (step := increment(new, old) or ZERO) is not ZERO:
        # The factor of a subtraction stays outside, so that the sum is like that of the rule.
        factor, step = step.args if step.op == "*" else (t.ONE, step)
        is_added = t.and_(head.items.member(position), head.visited(position), t.eq(write.key, KEY))
        added = t.total(position, t.replace(t.ite(is_added, step, ZERO), {head.position: position}))
        had, has = (state.has(table.name, KEY) for state in (head.entry, head.state))
        has_grown = t.eq(
            amount(head.state, KEY), t.add(amount(head.entry, KEY), t.mul(factor, added))
        )
        yield t.and_(has, t.not_(t.and_(had, has_grown)))


def across_loops(fact: Fact, steps: Sequence[Step]) -> Iterator[Fact]:
    """Yield a fact about rows, with the invariants of loops that build its List or its children.

    A loop may insert rows before its step writes the row that they refer to.
    """
    waived: set[str] = set()
    writers = [step for step in steps if fact.home in step.run.now.state.layers]
    heads = {head.name: head for step in writers for head in step.run.now.loops}
    is_nested = fact.scope == "states" and (fact.term.height or len(fact.tables) > 1)
    if is_nested:
        for guess in exit_facts(fact, writers):
            head = heads[guess.loop]
            if fact.term.height:
                yield guess
            elif any(write.table.name == fact.home for write in head.writes):
                waived.add(head.name)
                at_head = _facts(head, [head.state.resolve(fact.term)])
                yield from (replace(x, home=fact.home) for x in (guess, *at_head))
    yield replace(fact, waived=frozenset(waived))


def _facts(head: LoopHead, guesses: Iterable[Term]) -> Iterator[Fact]:
    terms = (term for term in dict.fromkeys(guesses) if term.op != "constant")
    return (Fact(term, scope="loops", loop=head.name) for term in terms)


def _of_numbers(head: LoopHead, step: Step) -> Iterator[Term]:
    """Guess signs, directions, the bounds that the loop tests, and sums that stay the same."""
    names = [name for name, value in head.variables.items() if value.is_(*v.EXACT) is t.TRUE]
    pairs = {x: (head.variables[x].number, head.initial[x].number) for x in names[:LOOP_NUMBERS]}
    for name, (number, start) in pairs.items():
        terms = t.subterms([head.finals[name].number, step.result.condition])
        tests = (x for x in terms if x.op == "<=" and name in head.varying(x))
        sides = (side for test in tests for side in test.args if not head.varying(side))
        closed = dict.fromkeys(side for side in sides if not side.free)
        yield t.lt(number, ZERO)
        for bound in (start, *islice(closed, LOOP_BOUNDS)):
            yield from (t.lt(number, bound), t.lt(bound, number))
    for (a, first_a), (b, first_b) in combinations(pairs.values(), 2):
        yield t.not_(t.eq(t.add(a, b), t.add(first_a, first_b)))


def _of_visits(types: RowTypes, head: LoopHead, table: Table) -> Iterator[Term]:
    """Guess that a loop over rows deletes or marks those that it visits, and changes no other."""
    if head.items is None or table.name not in t.tables_of(head.items.member(KEY)):
        return
    is_visited = t.and_(head.items.member(KEY), head.visited(KEY))
    had, has = (state.has(table.name, KEY) for state in (head.entry, head.state))
    paths = [path for path in types.paths(table) if ITEM not in path]

    def scalars(row: Value) -> list[Term]:
        values = (v.descend(row, path, ()) for path in paths)
        return [part for x in values for part in (x.is_(v.UNIT), x.number, x.atom, x.truth)]

    old, new = (scalars(stored_row(types, x, table, KEY)) for x in (head.entry, head.state))
    is_same = t.and_(t.eq(had, has), t.implies(has, t.and_(*map(t.eq, old, new))))
    yield t.not_(t.or_(is_visited, is_same))
    for write in (write for write in head.writes if write.table is table and write.key):
        stored = zip(new, scalars(write.value), strict=True) if write.value else ()
        marks = t.and_(*(t.eq(part, mark) for part, mark in stored if not head.varying(mark)))
        yield t.and_(is_visited, has, t.not_(marks) if write.value else t.TRUE)
