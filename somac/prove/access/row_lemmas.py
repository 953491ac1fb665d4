"""Proves two kinds of lemmas about a column, by induction over the writes to its slot.

    notes[k].id == k                     it repeats the key, or a part of the key
    hooks[k].org is the same for good    no write changes it, and no key is used twice

The first tells which row `notes.delete(note.id)` deletes. The second tells whose row a job finds.
A lemma is attempted only once a query reads its column.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import combinations
from typing import NamedTuple

from ...frontend.declarations.foreign_keys import SET_NULL, foreign_keys
from ...frontend.declarations.tenant_slots import tenant_path
from ...resolve.annotations.unique_fields import unique_fields
from ...resolve.code.effects import effects_of
from ..memory_model import values as v
from ..memory_model.state import BEFORE, HAS, columns
from ..memory_model.tables import Table
from ..smt import terms as t
from ..smt.solver import Solver
from ..smt.terms import Path, Sort, Term
from ..symbolic.functions import key_number
from ..symbolic.keys import components
from ..symbolic.operators import both
from ..symbolic.steps import Step
from .queries import TrustedRules, columns_in, may_hold
from .rows import NEW, Access, AccessContext
from .traces import LATER, Trace


class Column(NamedTuple):
    """One part of a field in all rows of a table."""

    table: Table
    path: Path
    part: str
    sort: Sort

    def in_row(self, row: v.Value | None) -> Term:
        return v.project(row or v.NOTHING, self.path, self.part, ())

    def lasting_value(self, key: Term) -> Term:
        return t.pure(f"lasting {self.table.name} {self.path} {self.part}", self.sort, key)


Lemmas = dict[Column, Callable[[Term], Term]]
"""For some columns, their value in an existing row as a function of its key."""


class RowFacts:
    """All that queries may assume about the rows of a program.

    `steps` are its transactions, and `trace_of` runs one of them.
    """

    def __init__(
        self,
        context: AccessContext,
        steps: Sequence[Step],
        trace_of: Callable[[Step], Trace],
        solver: Solver,
    ) -> None:
        self._context, self._solver = context, solver
        self._steps, self._trace_of = steps, trace_of
        self._rules = TrustedRules(context)
        self._writes = cache(self._find_writes)
        self._repeated_part = cache(self._find_repeated_part)
        self._is_lasting = cache(self._prove_lasting)

    def about(self, terms: Sequence[Term]) -> Iterator[Term]:
        """Yield facts about the rows that formulas read."""
        for term in columns_in(terms):
            if variants := self._context.variants_in(term):
                yield t.or_(*(t.eq(term, t.string(name)) for name in variants))
        yield from self._unique_rows(terms)
        rules = list(self._rules.instances(terms))
        yield from (fact for _, fact in rules)
        read = [*terms, *(fact for rule, fact in rules if rule.enforced)]
        yield from self._instances(read, self._key_lemmas(read))
        yield from self._lasting_values(read, self._is_lasting)

    def _unique_rows(self, terms: Sequence[Term]) -> Iterator[Term]:
        """Yield that two rows are one if they agree in fields that are `unique` together."""
        context = self._context
        rows = [x for x in columns_in(terms) if x.data.part == HAS and not x.data.version]
        for first, second in (
            pair for pair in combinations(rows, 2) if pair[0].data == pair[1].data
        ):
            table, keys = context.tables.by_name[first.data.name], (*first.args, *second.args)
            if table.kind != "slot" or table.is_weak or not context.enforces_types:
                continue
            a, b = (context.row(BEFORE, table, key) for key in keys)
            for names in unique_fields(context.program, context.slot_of(table)):
                same = (_is_same_scalar(a.field(name), b.field(name)) for name in names)
                yield t.implies(t.and_(first, second, *same), t.eq(*keys))

    def about_tenants(self, terms: Sequence[Term]) -> Iterator[Term]:
        """Yield only that rows keep their tenants, which is cheap to prove and often enough."""
        return self._lasting_values(terms, lambda x: self._is_tenant(x) and self._is_lasting(x))

    def _lasting_values(
        self, terms: Sequence[Term], is_lasting: Callable[[Column], bool]
    ) -> Iterator[Term]:
        lasting: Lemmas = {}
        for term, column in self._fields_in(terms):
            if term.data.version not in ("", NEW) and is_lasting(column):
                lasting[column] = column.lasting_value
        return self._instances(terms, lasting)

    def of_insertions(self, trace: Trace, formula: Term) -> Iterator[Term]:
        """Yield that the jobs in a formula find the rows as earlier transactions inserted them."""
        fields = self._fields_in([formula])
        later = {column: None for term, column in fields if term.data.version.startswith(LATER)}
        for access, condition in trace.accesses.values():
            for column in later:
                is_inserted = access.table is column.table and access.old is None
                if is_inserted and self._is_lasting(column):
                    is_same = t.eq(column.in_row(access.new), column.lasting_value(access.key))
                    yield t.implies(condition, is_same)

    def _fields_in(self, terms: Iterable[Term]) -> Iterator[tuple[Term, Column]]:
        for term in columns_in(terms):
            symbol, table = term.data, self._context.tables.by_name[term.data.name]
            is_field = len(term.args) == 1 and symbol.part in ("int", "atom", v.UNIT)
            if is_field and table.kind == "slot":
                yield term, Column(table, symbol.path, symbol.part, term.sort)

    def _instances(self, terms: Sequence[Term], lemmas: Lemmas) -> Iterator[Term]:
        if not lemmas:
            return
        rows = {(x.data.name, x.data.version, x.args[0]): None for x in columns_in(terms)}
        for name, version, key in rows:
            read = columns(name, version)
            for column, value_of in lemmas.items():
                if column.table.name == name:
                    stored = read(column.path, column.part, column.sort, (key,))
                    yield t.implies(read((), HAS, "Bool", (key,)), t.eq(stored, value_of(key)))

    def _key_lemmas(self, terms: Sequence[Term]) -> Lemmas:
        parts = {column: self._repeated_part(column) for _, column in self._fields_in(terms)}
        return {column: part for column, part in parts.items() if part}

    # --- Proofs -----------------------------------------------------------------------------------

    def _find_writes(self, table: Table) -> list[tuple[Access, Term, Trace]]:
        """Return all insertions and updates of a table, or none if some are not known."""
        context, slot = self._context, self._context.slot_of(table)
        uses = effects_of(context.program).on_slot(slot)
        writers = context.graph.reaching(use.body for use in uses if use.name == "set")
        roots = {id(body.root) for body in writers}
        writes = []
        for step in self._steps:
            if step.body and id(step.body.root) in roots:
                trace = self._trace_of(step)
                if any(id(x.root) in roots for code in trace.untraced for x in code.bodies):
                    return []
                for access, condition in trace.accesses.values():
                    if access.table is table and access.new:
                        writes.append((access, condition, trace))
        # If the program inserts no rows, they come from an import, and may be anything.
        insertions = (condition for access, condition, _ in writes if access.old is None)
        return writes if any(map(self._may_hold, insertions)) else []

    def _find_repeated_part(self, column: Column) -> Callable[[Term], Term] | None:
        table = column.table
        has_id = not table.components and "id" in self._context.paths_of(table)
        if has_id and column.path != (".id",):  # This saves an attempt for each foreign key.
            return None
        for at in range(len(table.components) or 1):
            part = partial(_key_part, table, at)
            if part(t.EMPTY).sort != column.sort or self._is_cleared(column):
                continue
            violations = [
                t.and_(condition, t.not_(t.eq(column.in_row(access.new), part(access.key))))
                for access, condition, _ in self._writes(table)
            ]
            if violations and not any(self._may_hold(x, {column: part}) for x in violations):
                return part
        return None

    def _prove_lasting(self, column: Column) -> bool:
        """Prove that each write has a key from one counter, or the value that its key has had."""
        counters, others = set(), []
        for access, condition, trace in self._writes(column.table):
            if access.old is None and (counter := _counter_of(access.key, trace)):
                counters.add(counter)
            elif access.old is None or not self._is_tenant(column):  # A rule keeps the tenant.
                is_same = t.eq(column.in_row(access.new), column.lasting_value(access.key))
                others.append(t.and_(condition, t.not_(is_same)))
        if len(counters) != 1 or self._is_cleared(column):
            return False
        lemma: Lemmas = {column: column.lasting_value}
        return not any(self._may_hold(x, self._key_lemmas([x]) | lemma) for x in others)

    def _is_tenant(self, column: Column) -> bool:
        return tenant_path(self._context.slot_of(column.table)) == "".join(column.path)[1:]

    def _is_cleared(self, column: Column) -> bool:
        slot, path = self._context.slot_of(column.table), "".join(column.path)[1:]
        keys = (key for key in foreign_keys(column.table.cell) if key.slot is slot)
        return any(key.on_delete == SET_NULL and key.path == path for key in keys)

    def _may_hold(self, formula: Term, lemmas: Lemmas | None = None) -> bool:
        facts = partial(self._instances, lemmas=lemmas or {})
        return may_hold(self._context, self._solver, formula, facts)


def _is_same_scalar(a: v.Value, b: v.Value) -> Term:
    ints = t.and_(both(a, b, v.INT), t.eq(a.number, b.number))
    return t.or_(ints, t.and_(both(a, b, v.STRING), t.eq(a.atom, b.atom)))


def _key_part(table: Table, position: int, key: Term) -> Term:
    if t.is_call(key, "tuple"):
        return key.args[position]
    if table.components:
        return components(table.components, key)[position]
    return key_number(key) if table.has_int_keys else key


def _counter_of(key: Term, trace: Trace) -> str:
    """Return what has just drawn a key or its last part, or "" if it may be an earlier key."""
    if t.is_call(key, "tuple") or key.op == "text":
        return _counter_of(key.args[-1], trace)
    is_uuid = t.has_role(key, "unknown") and key.data.part == "uuid"
    return "uuid" if is_uuid else trace.new_ids.get(key, "")
