"""Guesses the cheap facts about single rows, which are established once for all properties.

Like every `Fact`, each is stated as its violation. Even what a declaration promises is only a
guess until the induction confirms it, and is then validated against stored data like any lemma.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import islice, product
from typing import NamedTuple

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import BUILTINS
from ....resolve.code.jobs import is_outside
from ..limits import SPELLINGS
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..memory_model.type_paths import row_type, variants_of
from ..smt import terms as t
from ..smt.terms import ZERO, Term
from ..symbolic.axioms import id_in
from ..symbolic.declared_types import guarantees
from ..symbolic.execution import Execution, Write, stored_row
from ..symbolic.functions import has_places, is_time
from ..symbolic.interpreter import Interpreter
from ..symbolic.keys import components
from ..symbolic.steps import Step
from .facts import Location, item_signs, leaves, locations_of, row_tests
from .properties import KEY
from .queries import Fact

Meanings = dict[Term, list[Term]]
"""For terms of a step, the parts of the row at `KEY` that hold them."""

_SPELLING = [
    name
    for name, builtin in BUILTINS.items()
    if builtin.runs_in_lemma and builtin.signatures[0].result == "String"
]
"""The builtins with which a lemma can compute a key."""
_MAKES_TIME = ("datetime", "add_time", "add_days", "add_months")


class _Reference(NamedTuple):
    """The guess that `key`, a term about the row of `source` at `KEY`, is a key of `target`."""

    source: Table
    target: Table
    key: Term


def row_facts(context: Context, steps: Sequence[Step], names: Collection[str]) -> list[Fact]:
    """Return the guesses about the rows of these tables."""
    tables = [one for one in context.tables if one.name in names and context.types.at(one, ())]
    calls = (
        x.callee for x in context.jobs if x.callee and context.program.is_generated(x.callee.name)
    )
    # The code after a step reads the row of its run, and not the arguments of the external call.
    unread = {
        context.tables.of(kind, x.root)
        for x in calls
        if is_outside(x)
        for kind in ("jobs", "pending")
    }
    tables = [table for table in tables if table not in unread]
    flows = Flows(context, steps, tables)
    found: list[Fact] = []
    for table in (table for table in tables if table.kind not in ("ids", "taken")):
        has = BEFORE.has(table.name, KEY)
        guesses = (
            *flows.guesses(table),
            *declared_facts(context, table),
            *item_signs(context.types, table),
        )
        found += (Fact(t.and_(has, one), home=table.name) for one in guesses)
    return list({one.term: one for one in found if one.term is not t.FALSE}.values())


def unique_facts(context: Context, names: Collection[str]) -> Iterator[Fact]:
    """Yield the facts that the row at `KEY` has a duplicate, which `unique` should prevent."""
    memory = Interpreter(context, Execution("unique", context.types, instant=True)).memory
    for table in (one for one in context.tables if one.name in names and one.kind == "slot"):
        for term in memory.duplicates(table, KEY):
            yield Fact(term, home=table.name, scope="unique")


def declared_facts(context: Context, table: Table) -> Iterator[Term]:
    """Yield the facts that the row at `KEY` violates a constraint of its type."""
    slot = context.tables.owners[table.name]
    if isinstance(slot, n.Slot) and (declared := row_type(slot)):
        row = stored_row(context.types, BEFORE, table, KEY)
        yield from map(t.not_, guarantees(context.program, declared, row))


class Flows:
    """What the steps store in each column, and which rows they reach by the same values."""

    def __init__(self, context: Context, steps: Sequence[Step], tables: list[Table]) -> None:
        self._steps = steps
        types = self._types = context.types
        self._locations = {x: list(locations_of(types, x, types.paths(x), KEY)) for x in tables}
        self._columns = {
            column: location
            for own in self._locations.values()
            for location in own
            if (column := content_of(location.value, location)) is not None
        }
        self._written: dict[Term, dict[Term, None]] = {column: {} for column in self._columns}
        self._bounds: dict[Term, dict[Term, None]] = {column: {} for column in self._columns}
        self._variants = {
            column: list(variants_of(context.program, n.TypeRef(location.value.declared)))
            for column, location in self._columns.items()
        }
        self._own_keys: dict[Table, dict[Term, None]] = {table: {} for table in tables}
        self._references: dict[_Reference, None] = {}
        self._places: dict[int, None] = {}
        copies = [*self._study(step) for step in steps]
        for table, meanings in copies * 2:  # A copy of a reference is one, too.
            for one in list(self._references):
                self._refer(table, one.target, one.key, meanings)
        drawn = [one for one in self._references if one.target.kind == "ids"]
        for one, ids in product(list(self._references), drawn):
            if one.target is ids.source and not t.tables_of(ids.key):
                key = t.substitute(ids.key, KEY, one.key)
                self._references[_Reference(one.source, ids.target, key)] = None

    def _study(self, step: Step) -> Iterator[tuple[Table, Meanings]]:
        now = step.run.now
        writes = [w for w in now.writes if w.table in self._locations and w.value]
        used = dict.fromkeys((*now.reads, *((w.table, w.key) for w in writes if w.key)))
        accesses = [(table, key) for table, key in used if table in self._locations]
        tests = [x for x in t.subterms([step.result.condition] if writes else []) if x.op == "<="]
        self._places |= step.run.places
        for target, key in accesses:
            read: dict[Table, Meanings] = {}
            for term in t.subterms([key]):
                if location := self._columns.get(column := at_key(term)):
                    read.setdefault(location.table, {})[term] = [column]
            for source, meanings in read.items():
                self._refer(source, target, key, meanings)
        for write in writes:
            meanings = self._meanings(write, tests)
            for target, key in accesses:
                self._refer(write.table, target, key, meanings)
                is_numbered = write.key and t.is_concat(write.key) and key in write.key.args
                if target.kind == "ids" and is_numbered:
                    self._references[_Reference(write.table, target, id_in(KEY))] = None
            yield write.table, {at_key(term): own for term, own in meanings.items()}

    def _meanings(self, write: Write, tests: list[Term]) -> Meanings:
        meanings: Meanings = {}
        for column, location in self._columns.items():
            if location.table is write.table and write.value:
                stored = content_of(v.descend(write.value, location.path, ()), location)
                if stored:
                    for leaf in leaves(stored, through=("ite",)):
                        self._written[column][at_key(leaf)] = None
                        if leaf.op != "constant":
                            meanings.setdefault(leaf, []).append(column)
                            compared = (*test.args for test in tests if leaf in test.args)
                            self._bounds[column] |= {
                                x: None for x in compared if x.op == "constant"
                            }
        parts = [(write.key, KEY)] if write.key else []
        if write.key and t.is_call(write.key, "tuple"):
            parts += zip(write.key.args, components(write.table.components, KEY), strict=True)
        for given, part in parts[1:] or parts:
            spelled = (x for x in _spellings(given, meanings) if x.free)
            self._own_keys[write.table] |= {t.eq(key, part): None for key in spelled}
        for given, part in parts:
            for key in dict.fromkeys(
                (given, *_alternatives(given))
            ):  # as in `old?.id ?? next_id()`
                meanings.setdefault(key, []).append(part)
        return meanings

    def _refer(self, source: Table, target: Table, key: Term, meanings: Meanings) -> None:
        for spelled in (one for one in _spellings(key, meanings) if one.free):
            if target.kind not in ("log", "jobs", "pending", "taken"):
                self._references[_Reference(source, target, spelled)] = None

    def guesses(self, table: Table) -> Iterator[Term]:
        """Yield what may be true of no row of a table."""
        own = list(self._own_keys[table])
        yield from (t.and_(self.defined(same), t.not_(same)) for same in own)
        for reference in self._references_from(table):
            yield from self._of_reference(reference)
            yield from self._of_back_references(reference)
        for location in self._locations[table]:
            if 1 < len(cases := location.value.cases) < len(v.PRESENT):
                yield from (t.and_(location.exists, case) for case in cases.values())
        for column in self._contents(table):
            yield from (t.and_(self.defined(column), x) for x in self._of_content(column))
            if table.kind == "pending":  # A job that is alone may end the status that it expects.
                yield t.lt(t.ONE, column)

    def _references_from(self, table: Table) -> list[_Reference]:
        """Return the references of a table's rows, except those by a copy of their own key."""
        keys = [KEY, *(same.args[0] for same in self._own_keys[table])]
        return [
            reference
            for reference in self._references
            if reference.source is table
            if reference.key not in keys or (reference.key is KEY and reference.target is not table)
        ]

    def _contents(self, table: Table) -> list[Term]:
        """Return the columns of a table that identify no row."""
        keys = (reference.key for reference in self._references_from(table))
        identifiers = set(t.subterms([*self._own_keys[table], *keys]))
        own = (column for column, location in self._columns.items() if location.table is table)
        return [column for column in own if column not in identifiers]

    def numbers(self, table: Table) -> list[Term]:
        """Return the amounts in the row at `KEY`."""
        return [column for column in self._contents(table) if column.sort != "String"]

    def keys(self, source: Table, target: Table) -> list[Term]:
        """Return the keys of `target` to which the row of `source` at `KEY` may refer."""
        references = filter(_is_plausible, self._references_from(source))
        return [reference.key for reference in references if reference.target is target]

    def null_tests(self, table: Table) -> Iterator[list[Term]]:
        """Yield for each optional field the tests that it is `()`, and that it is not."""
        for location in self._locations[table]:
            is_null = location.value.is_(v.UNIT)
            if is_null.op != "constant":
                yield [is_null, t.not_(is_null)]

    def targets(self, table: Table) -> Iterator[tuple[Term, Term]]:
        """Yield the conditions that the row at `KEY` refers to another, and that this exists."""
        for reference in self._references_from(table):
            if reference.target.kind == "slot" and _is_plausible(reference):
                yield self.defined(reference.key), BEFORE.has(reference.target.name, reference.key)

    def statuses_of_targets(self, table: Table) -> Iterator[list[Term]]:
        """Yield the tests for each status of the rows to which the row at `KEY` refers."""
        for _, target, key in filter(_is_plausible, self._references_from(table)):
            if target is not table and target.kind in ("slot", "machine"):
                for tests in self.own_statuses(target):
                    yield [t.and_(self.defined(key), t.substitute(x, KEY, key)) for x in tests]

    @cached_property
    def _compared(self) -> dict[Term, dict[Term, None]]:
        """The literals on whose comparison with a column some write depends."""
        writers = [step for step in self._steps if step.run.now.writes]
        conditions = [step.result.condition for step in writers]
        conditions += (write.guard for step in writers for write in step.run.now.writes)
        compared: dict[Term, dict[Term, None]] = {}
        for test in t.subterms(conditions):
            if test.op == "=" and test.args[1].op == "constant" and test.args[1] is not t.EMPTY:
                compared.setdefault(at_key(test.args[0]), {})[test.args[1]] = None
        return compared

    def own_statuses(self, table: Table) -> Iterator[list[Term]]:
        """Yield the tests for each value of a state, a Bool, a variant or a set of literals."""
        if table.kind == "machine":
            yield list(row_tests(table, KEY, self._types))
        for location in self._locations[table]:
            if location.value.may_be(v.BOOL):
                is_bool, truth = location.value.is_(v.BOOL), location.value.truth
                yield [t.and_(location.exists, is_bool, test) for test in (truth, t.not_(truth))]
        for column in (column for column in self._contents(table) if column.sort == "String"):
            written = [term for term in self._written[column] if term is not column]
            is_closed = bool(written) and all(term.op == "constant" for term in written)
            values = written if is_closed else list(self._compared.get(column, ()))
            tests = [t.eq(column, value) for value in values]
            if not is_closed:  # A client chooses it.
                tests.append(t.not_(t.or_(*tests)))
            if tests[1:]:
                yield [t.and_(self.defined(column), test) for test in tests]

    def defined(self, term: Term) -> Term:
        """Return the condition that the columns in a term have the type of their content."""
        found = ((x, self._columns[x]) for x in t.subterms([term]) if x in self._columns)
        return t.and_(*(t.and_(at.exists, at.value.is_(*_types_of(x))) for x, at in found))

    def _of_reference(self, reference: _Reference) -> Iterator[Term]:
        guard, inside = self.defined(reference.key), set(t.subterms([reference.key]))
        yield t.and_(guard, t.not_(BEFORE.has(reference.target.name, reference.key)))
        own, others = (
            [(column, at.path) for column, at in self._columns.items() if at.table is table]
            for table in (reference.source, reference.target)
        )
        if reference.target is not reference.source:
            for status, _ in others:
                written = [term for term in self._written[status] if term is not status]
                if written[1:] and all(x.op == "constant" and x.sort == "String" for x in written):
                    for literal in written:  # No row may refer to one in this status.
                        has_status = t.and_(self.defined(status), t.eq(status, literal))
                        yield t.and_(guard, t.substitute(has_status, KEY, reference.key))
        for (a, path), (b, other_path) in product(
            own, others if reference.target is not reference.source else ()
        ):
            is_copy = b in self._written[a]
            is_alike = path == other_path != (".id",) or self._is_job_copy(reference, a, b)
            theirs = t.substitute(b, KEY, reference.key)
            if a not in inside and a.sort == b.sort and (is_copy or is_alike):
                both = t.and_(
                    guard, self.defined(a), t.substitute(self.defined(b), KEY, reference.key)
                )
                yield t.and_(both, t.not_(t.eq(a, theirs)))
                if is_copy and a.sort == "Int":  # It may have been drawn from a counter.
                    yield t.and_(both, t.le(theirs, a))

    def _is_job_copy(self, reference: _Reference, argument: Term, field: Term) -> bool:
        """Return whether a job gets a value that is also stored in the row that it refers to."""
        shared = self._written[argument].keys() & self._written[field].keys()
        return reference.source.kind == "jobs" and any(term.op != "constant" for term in shared)

    def _of_back_references(self, reference: _Reference) -> Iterator[Term]:
        """Guess that a row, perhaps only in some status, is the one that its target refers to."""
        statuses = [t.TRUE]
        for location in self._locations[reference.source]:
            value = location.value
            statuses += (value.truth, t.not_(value.truth)) if value.may_be(v.BOOL) else ()
            literals = (x for x in self._written.get(value.atom, ()) if x.op == "constant")
            statuses += (t.eq(value.atom, literal) for literal in literals)
        if reference.source is reference.target:
            return
        for back in self._references:
            is_reverse = (back.source, back.target) == (reference.target, reference.source)
            if is_reverse and t.tables_of(back.key) and reference.key is not KEY:
                exists, key = (
                    t.substitute(x, KEY, reference.key) for x in (self.defined(back.key), back.key)
                )
                differs = t.not_(t.and_(exists, t.eq(key, KEY)))
                yield from (
                    t.and_(self.defined(reference.key), status, differs) for status in statuses
                )

    def _of_content(self, column: Term) -> Iterator[Term]:
        written = [term for term in self._written[column] if term is not column]
        if column.sort == "String":
            if all(term.op == "constant" for term in written):
                yield t.and_(*(t.not_(t.eq(column, term)) for term in written))
            if any(t.is_call(term, *_MAKES_TIME) for term in written):
                yield t.not_(is_time(column))
            return
        yield from (t.lt(column, ZERO), t.le(column, ZERO))
        for bound in (bound for bound in self._bounds[column] if bound.data):
            yield from (t.lt(bound, column), t.lt(column, bound))
        location = self._columns[column]
        for tag, owner in self._columns.items():  # A bound may apply to only one variant.
            if (owner.table, (*owner.path, *location.path[-1:])) == (location.table, location.path):
                for name, bound in product(self._variants.get(tag, ()), self._bounds[column]):
                    tests = (t.lt(bound, column), t.lt(column, bound))
                    yield from (t.and_(t.eq(tag, t.string(name)), test) for test in tests)
        for places in self._places:
            yield t.not_(has_places(column, places))


def _is_plausible(reference: _Reference) -> bool:
    """Return whether no part of a tuple key is a constant, which stands for a failed call."""
    return not any(
        arg.op == "constant" for arg in reference.key.args if t.is_call(reference.key, "tuple")
    )


def content_of(value: v.Value, location: Location) -> Term | None:
    """Return the String or number in a value, if its location holds only one of those."""
    kinds = set(location.value.cases) - {v.UNIT}
    if kinds and kinds <= {v.STRING, v.VARIANT} and value.may_be(*kinds):
        return value.atom
    return value.number if kinds <= set(v.EXACT) and value.may_be(*kinds) else None


def _types_of(column: Term) -> v.Types:
    return (v.STRING, v.VARIANT) if column.sort == "String" else v.EXACT


def at_key(term: Term) -> Term:
    """Return a column for the row at `KEY`, and any other term as it is."""
    is_column = t.has_role(term, "column") and len(term.args) == 1
    return t.apply(term.data._replace(version=""), term.sort, KEY) if is_column else term


def _alternatives(key: Term) -> list[Term]:
    """Return the keys among which a key chooses."""
    if key.op == "text":
        return [t.text(leaf) for leaf in leaves(key.args[0], through=("ite",))]
    options = leaves(key, through=("ite",)) if key.op == "ite" else ()
    return [*_alternatives(option) for option in options] or [key]


def _spellings(key: Term, meanings: Mapping[Term, list[Term]]) -> list[Term]:
    """Return the ways to compute a key from the parts of a row."""
    if key.op == "constant":
        return [key]
    found = [one for one in meanings.get(key, ()) if one.sort == key.sort]
    if key.op == "ite":
        found += (*_spellings(leaf, meanings) for leaf in leaves(key, through=("ite",)))
    elif key.op == "text" or t.is_call(key, "tuple", *_SPELLING):
        options = product(*(_spellings(arg, meanings) for arg in key.args))
        found += (t.rebuild(key, args) for args in islice(options, SPELLINGS))
    return list(dict.fromkeys(found))
