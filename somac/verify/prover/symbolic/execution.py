"""The symbolic execution of one step: its state, its path condition and what must be proved.

All branches are followed at once. A write applies if `path` holds, and the transaction aborts if
`failed` does, so nothing needs to stop at a failure: whatever is computed after one is discarded.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Any

from ....frontend import nodes as n
from ....frontend.source import Span
from ..memory_model.state import BEFORE, HAS, State, thinned, written
from ..memory_model.tables import RowTypes, Table
from ..memory_model.values import ANY, Types, Value, symbolic
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Path, Sort, Symbol, Term


class Unmodelled(Exception):
    """A construct that cannot be translated, even as an arbitrary value."""

    def __init__(self, what: str, node: n.Node) -> None:
        super().__init__(what)
        self.gap = Gap(what, node.site)


@dataclass(frozen=True)
class Gap:
    """A construct whose effect or result is arbitrary in the model, but not in reality."""

    what: str
    span: Span | None


def gap_of(error: Unmodelled | RecursionError) -> Gap:
    return error.gap if isinstance(error, Unmodelled) else Gap("such deeply nested code", None)


def parameter_symbol(execution: str, parameter: str) -> str:
    """Return the name of a parameter's symbols, which no symbol of the prover's own has."""
    return f"{execution} parameter {parameter}"


@dataclass(frozen=True)
class Checkpoint:
    """A state in which the invariant holds if `condition` does.

    With `tables`, this concerns only the lemmas that read one of them. `origin` is the state in
    which the transaction began. In a `loop`, `rebase` turns a term about the head of that loop
    into one about this point. `path` is the part of `condition` that leads here.
    """

    condition: Term
    state: State
    tables: tuple[str, ...] | None = None
    origin: State = BEFORE
    loop: str = ""
    rebase: Callable[[Term], Term] | None = None
    path: Term = TRUE


@dataclass(frozen=True)
class Obligation:
    """The claim that `goal` follows from the `assumed` checkpoints, which precede it."""

    assumed: tuple[Checkpoint, ...]
    goal: Checkpoint

    @cached_property
    def on_path(self) -> Callable[[Term], Term]:
        """A function that simplifies a term, given that the path of the goal is taken.

        Inside a loop, this removes the states in which that loop is not entered. A sum over its
        tables is then the same term as at its head, however deeply the loop is nested.
        """
        path = self.goal.path
        if path.op == "constant":
            return lambda term: term
        tests = path.args if path.op == "and" else (path,)
        known = {x.args[0] if x.op == "not" else x: t.boolean(x.op != "not") for x in tests}
        return t.rewriter(lambda term, _: known.get(term))


@dataclass(frozen=True)
class Write:
    """A write, or a deletion if `value` is None. `key` is None if it may affect any row.

    One that `is_skipped` stands for the writes of earlier iterations or of other transactions.
    """

    table: Table
    key: Term | None
    value: Value | None
    guard: Term
    node: n.Node | None = None
    is_skipped: bool = False


@dataclass(frozen=True)
class Caller:
    """Whom row policies restrict, unless it `is_system`. A job has `kept` rights in some slots.

    If it `is_confined`, a slot of the tenant admits exactly the rows of the one with that key.
    """

    request: Value
    is_system: Term = FALSE
    kept: tuple[n.Slot, ...] = ()
    is_confined: Term = FALSE
    tenant: Term = t.EMPTY


@dataclass(frozen=True)
class Observation:
    """Something that happens if `condition` holds, as the access table records it.

    A later failure undoes it, unless it `is_final`.
    """

    condition: Term
    subject: object
    is_final: bool = False

    def under(self, *conditions: Term) -> Observation:
        return replace(self, condition=t.and_(self.condition, *conditions))


@dataclass
class Progress:
    """The part of an execution that a trial run changes and that can be restored.

    `reads` has the table and key of each access, and `doomed` tells whether a failure has
    happened outside the innermost `try`.
    """

    state: State = BEFORE
    path: Term = TRUE
    failed: Term = FALSE
    doomed: Term = FALSE
    writes: tuple[Write, ...] = ()
    reads: tuple[tuple[Table, Term], ...] = ()
    assumed: tuple[Checkpoint, ...] = (Checkpoint(TRUE, BEFORE),)
    obligations: tuple[Obligation, ...] = ()
    loops: tuple[Any, ...] = ()  # of `LoopHead`, which depends on this module
    origin: State = BEFORE
    observations: tuple[Observation, ...] = ()


@dataclass
class Execution:
    """One step or rule in execution. `name` distinguishes its symbols from those of others.

    Nothing expires while an `instant` execution runs. `gaps` explains unknown symbols by name.
    Evaluating more nodes than the `node_budget` raises OutOfBudget.
    Only liveness uses the validated `arguments`, what a node has `checked` of them, what `paths`
    guarantee, when they are `sendable`, and the `id_formats` that static types guarantee (see
    `input_checks.py` and `request_values.py`).
    """

    name: str
    types: RowTypes
    instant: bool = False
    is_job: bool = False
    node_budget: float = math.inf
    now: Progress = field(default_factory=Progress)
    gaps: dict[str, Gap] = field(default_factory=dict)
    tables_read: dict[str, None] = field(default_factory=dict)
    assumptions: dict[str, None] = field(default_factory=dict)
    places: dict[int, None] = field(default_factory=dict)  # to which it rounds Decimals
    clock: dict[str, Term] = field(default_factory=dict)  # its latest readings, by type
    arguments: dict[str, n.TypeRef] = field(default_factory=dict)  # by the name of their symbols
    checked: list[Term] = field(default_factory=list)
    paths: list[Term] = field(default_factory=list)
    sendable: list[Term] = field(default_factory=list)
    id_formats: list[Term] = field(default_factory=list)
    bound: tuple[Term, ...] = ()
    caller: Caller | None = None
    _symbols: int = 0

    # --- Unknowns ---------------------------------------------------------------------------------

    def new_name(self, gap: Gap | None = None) -> str:
        self._symbols += 1
        name = f"{self.name} {self._symbols}"
        if gap is not None:
            self.gaps[name] = gap
        return name

    def fresh(self, sort: Sort, *args: Term, gap: Gap | None = None) -> Term:
        """Return an arbitrary term, which may differ in each iteration of the enclosing loops."""
        return t.apply(Symbol("unknown", self.new_name(gap)), sort, *self.bound, *args)

    def unknown(self, types: Types = ANY, gap: Gap | None = None, name: str = "") -> Value:
        """Return an arbitrary value of one of these types."""
        name, bound = name or self.new_name(gap), self.bound

        def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
            return t.apply(Symbol("unknown", name, path, part), sort, *bound, *at)

        return symbolic(read, lambda path: ANY if path else types)

    @contextmanager
    def for_each(self) -> Iterator[Term]:
        """Bind a variable that stands for every key or position."""
        outer = self.bound
        self.bound = (*outer, t.variable(self.new_name()))
        try:
            yield self.bound[-1]
        finally:
            self.bound = outer

    # --- Control ----------------------------------------------------------------------------------

    def fail(self, condition: Term = TRUE) -> None:
        self.now.failed = t.or_(self.now.failed, t.and_(self.now.path, condition))

    def may_fail(self, condition: Term = TRUE, gap: Gap | None = None) -> None:
        if condition is not FALSE:
            self.fail(t.and_(condition, self.fresh("Bool", gap=gap)))

    def assume(self, condition: Term) -> None:
        """Restrict the choice of an unknown. The other choices fail, which never hides a run."""
        self.fail(t.not_(condition))

    @contextmanager
    def when(self, condition: Term) -> Iterator[None]:
        """Run code that cannot jump elsewhere under a further condition."""
        outer = self.now.path
        self.now.path = t.and_(outer, condition)
        yield
        self.now.path = outer

    @property
    def alive(self) -> Term:
        """The condition that execution reaches this point."""
        return t.and_(self.now.path, t.not_(self.now.failed), t.not_(self.now.doomed))

    def begin_attempt(self) -> Progress:
        """Start to collect failures separately. Return the progress to pass to `end_attempt`."""
        before = replace(self.now)
        self.now.doomed, self.now.failed = t.or_(before.doomed, before.failed), FALSE
        return before

    def end_attempt(self, before: Progress) -> Term:
        """Return whether the attempt has failed, and roll it back if so."""
        failed = self.now.failed
        self.now.state = self.now.state.unless(failed, before.state)
        self.now.failed, self.now.doomed, self.now.path = before.failed, before.doomed, before.path
        return failed

    # --- Checkpoints ------------------------------------------------------------------------------

    def checkpoint(self) -> Checkpoint:
        return Checkpoint(self.alive, self.now.state, origin=self.now.origin, path=self.now.path)

    def require_invariant(self, goal: Checkpoint | None = None) -> None:
        self.now.obligations += (Obligation(self.now.assumed, goal or self.checkpoint()),)

    def skip_ahead(self, tables: Iterable[Table], version: str) -> State:
        """Continue with any content in `tables`. Return the state, given that this code runs."""
        tables = tuple(tables)
        changed = self.now.state.arbitrary((table.name for table in tables), version)
        self.now.state = changed.unless(t.not_(self.now.path), self.now.state)
        self.now.writes += tuple(
            Write(x, None, None, self.now.path, is_skipped=True) for x in tables
        )
        return changed

    # --- Observations -----------------------------------------------------------------------------

    def observe(self, subject: object, condition: Term = TRUE) -> None:
        if (happens := t.and_(self.alive, condition)) is not FALSE:
            self.now.observations += (Observation(happens, subject),)

    def finalize(self, observations: Iterable[Observation]) -> None:
        """Make observations final on the paths that reach this point."""
        pending = (seen.under(self.alive) for seen in observations if not seen.is_final)
        self.now.observations += tuple(replace(seen, is_final=True) for seen in pending)

    def adopt_observations(self, iteration: Progress, is_item: Term) -> None:
        """Add the observations of an iteration, which has its own path and failures."""
        for seen in iteration.observations[len(self.now.observations) :]:
            succeeds = TRUE if seen.is_final else t.not_(iteration.failed)
            self.now.observations += (seen.under(self.alive, is_item, succeeds),)

    # --- Tables -----------------------------------------------------------------------------------

    @property
    def tables_written(self) -> set[str]:
        """The tables that this code itself may change."""
        return {write.table.name for write in self.now.writes if not write.is_skipped}

    def has(self, table: Table, key: Term) -> Term:
        self.tables_read[table.name] = None
        self.now.reads += ((table, key),)
        return self.now.state.has(table.name, key) if self.types.at(table, ()) else FALSE

    def row(self, table: Table, key: Term) -> Value:
        """Return the value of a row, which is junk unless the row exists."""
        return stored_row(self.types, self.now.state, table, key)

    def write(self, table: Table, key: Term, value: Value | None, node: n.Node | None) -> None:
        """Store a row, or delete it if `value` is None."""
        now = self.now
        if self.alive is not FALSE:
            layer = written(now.state.layer(table.name), now.path, key, value, self.new_name())
            now.state = now.state.with_layer(table.name, layer)
            now.writes += (Write(table, key, value, now.path, node),)

    def lose_rows(self, table: Table, stays: Callable[[Term], Term] | None = None) -> None:
        """Delete the rows whose key does not satisfy `stays`, or any rows, as expiry does."""
        now, path = self.now, self.now.path
        kept = stays or partial(t.apply, Symbol("unknown", self.new_name()), "Bool", *self.bound)
        layer = thinned(now.state.layer(table.name), lambda key: t.implies(path, kept(key)))
        now.state = now.state.with_layer(table.name, layer)
        now.writes += (Write(table, None, None, path),)

    def change_rows(
        self, table: Table, change: Callable[[Value], Value], where: Callable[[Term], Term] | None
    ) -> None:
        """Replace the rows whose key satisfies `where`, or any rows, by their `change`."""
        now, guard, state, name = self.now, self.now.path, self.now.state, self.new_name()
        chosen = where or partial(t.apply, Symbol("unknown", self.new_name()), "Bool", *self.bound)

        def changed(key: Term) -> Value:
            return change(stored_row(self.types, state, table, key))

        def read(path: t.Path, part: str, sort: t.Sort, at: tuple[Term, ...]) -> Term:
            below = state.layer(table.name)
            is_hit = t.and_(guard, state.has(table.name, at[0]), chosen(at[0]))
            layer = below if part == HAS else written(below, is_hit, at[0], changed(at[0]), name)
            return layer(path, part, sort, at)

        now.state = state.with_layer(table.name, read)
        now.writes += (Write(table, None, changed(self.unknown(("String",)).atom), guard),)

    def write_anything(self, tables: Iterable[Table], gap: Gap) -> None:
        now, version = self.now, self.new_name(gap)
        for table in tables:
            value = self.unknown(("String",) if table.kind == "machine" else ANY)
            changed = now.state.arbitrary([table.name], version)
            now.state = changed.unless(t.not_(now.path), now.state)
            now.writes += (Write(table, None, value, now.path),)


def stored_row(types: RowTypes, state: State, table: Table, key: Term) -> Value:
    """Return the value of a row in a state, which is junk unless the row exists."""
    layer = state.layer(table.name)
    return symbolic(
        lambda path, part, sort, at: layer(path, part, sort, (key, *at)),
        partial(types.at, table),
        partial(types.declared, table),
    )
