"""Runs of timer blocks with `each`, which survive a crash or failover (design/jobs.md).

The transaction that reaches an `each` stores its continuation: the digest of the remaining code,
the variables that this code reads, and the items. Each step checks and advances the run's position
in its own transaction, so no step is applied twice or skipped, whichever nodes attempt it.

A run has a small row `run ID`, which each step rewrites, and immutable rows `state ID N`, which
hold the encoded continuation in parts. Once an item has failed, `failed ID` counts such items.
"""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from decimal import Decimal
from functools import partial
from typing import Any, NamedTuple

lazy import trio

from ..base import limits
from ..base.timer_ticks import ticking
from ..context.call_context import CAUSE, timer_scope
from ..errors import DEPOSED, SomaError
from ..executor.each_runner import run_batches
from ..executor.operator_actions import TIMER
from ..model.stored_types import TypeName
from ..storage.hints import hinted
from ..storage.interface import TRANSIENT, KeyRange, Reader, TableHandle
from ..storage.rows import TableEntry
from ..storage.value_codec import decode, encode
from ..txn.outcomes.caught_failures import result_of
from ..txn.transaction import CURRENT, Transaction, fetched
from ..validation.violations import contains_violation
from ..values import Value, Variant
from ..values.each_steps import Continuation, Steps, continuations_of, loops_of
from ..values.response_marker import as_data
from .failed_items import FailedItems
from .transactions import transact, waiting_like
lazy from ..executor.app import App
lazy from ..executor.transaction_loop import Body
lazy from ..txn.cell import Cell

OnError = Callable[[SomaError], None]
Log = Callable[[str], None]

_RUN = "run "
UNFINISHED = TRANSIENT | {DEPOSED}
"""After these errors the run stays stored, for this node or another to continue."""
_EXACT = (int, float, str, bool, bytes, Decimal, type(None))


class Block(NamedTuple):
    """A timer block: its stable name, its schedule, and the entity if it is a state timeout."""

    key: str
    title: str
    entity: str | None = None


@dataclass(frozen=True, slots=True)
class RunRecord:
    """The stored progress of one `each`.

    `code` is the digest of its continuation, and `node` made the last step. `done` of `total` items
    are processed. A `finished` run remains only until its `parts` are deleted.
    """

    id: str
    block: str
    title: str
    entity: str | None
    code: str
    node: str
    total: int
    parts: int
    done: int = 0
    finished: bool = False

    @property
    def key(self) -> str:
        """The key of the record's row."""
        return _RUN + self.id

    def part_key(self, number: int) -> str:
        """Return the key of a part of the continuation."""
        return f"state {self.id} {number}"

    @property
    def failures_key(self) -> str:
        """The key of the number of failed items. Release 0.9.0 rejects a longer record."""
        return f"failed {self.id}"


class _Run(NamedTuple):
    """A plan to execute. It has no `record` if it is not stored."""

    plan: Steps
    record: RunRecord | None = None
    unstored: tuple[str, ...] = ()
    """The parts that did not fit into the transaction that began the run."""
    failures: int = 0


class ResumableRuns:
    """Runs the timer blocks of one cell, and finishes interrupted runs.

    `owns` says whether this node should continue a run whose last step was made by a given node.
    """

    def __init__(
        self, app: App, cell: Cell, table: TableHandle, owns: Callable[[str], bool], log: Log
    ) -> None:
        self._app = app
        self._cell = cell
        self._table = table
        self._owns = owns
        self._log = log
        self._continuations = continuations_of(cell)
        self._locks: dict[str, trio.Lock] = defaultdict(trio.Lock)

    async def run(self, block: Block, body: Body, calls: Body) -> None:
        """Run `body`, which `calls` the block, and then the steps of its `each`.

        Raises SomaError, of kind DEPOSED if the block has been paused.
        """

        async def begin() -> tuple[_Run, bool] | None:
            actions = self._app.operator_actions
            if await fetched(actions.is_paused, self._cell, TIMER, block.title, CURRENT.get()):
                raise SomaError("the timer is paused", DEPOSED)
            result = await result_of(body())
            if type(result) is not Steps:
                return None
            has_effects = CURRENT.get().has_effects
            return self._store(block, result), has_effects

        cause = CAUSE.get()
        assert cause is not None, "a block runs in a timer scope"
        async with self._locks[block.key]:
            with self._app.call_metrics.steps(cause):
                begun = await transact(self._app, self._cell, begin, calls)
                if begun is not None:
                    with ticking(None):  # the first commit has consumed the due time
                        await self._execute(block, *begun)

    # --- Recovery ---------------------------------------------------------------------------------

    def stored(self, hints: Reader) -> list[RunRecord]:
        """Return the stored runs. There is about one per block."""
        return stored_runs(hints, self._table)

    def interrupted(self, hints: Reader) -> list[RunRecord]:
        """Return the runs that this node should continue now."""
        idle = (record for record in self.stored(hints) if not self._locks[record.block].locked())
        return [record for record in idle if self._owns(record.node)]

    async def resume(self, notify: OnError, block: str | None = None) -> bool:
        """Finish the interrupted runs, or those of one block. Return whether none remains."""
        if block is not None and not self._continuations:
            return True  # runs of an earlier program are left to the recovery timer
        try:
            for record in await hinted(self._app.engine, self.interrupted):
                if block in (None, record.block):
                    async with self._locks[record.block]:
                        await self._resume(record, notify)
            remaining = await hinted(self._app.engine, self.stored)
        except SomaError as error:
            notify(error)
            return False
        return not any(block in (None, one.block) and not one.finished for one in remaining)

    async def _resume(self, hint: RunRecord, notify: OnError) -> None:
        block = Block(hint.block, hint.title, hint.entity)
        try:
            with timer_scope(self._cell.soma_path, block.title, notify, block.entity):
                cause = CAUSE.get()
                assert cause is not None
                with self._app.call_metrics.steps(cause):
                    run = await self._load(hint)
                    await self._execute(block, run, has_effects=True)
        except SomaError:
            return  # `notify` has reported it

    async def _load(self, hint: RunRecord) -> _Run | None:
        """Rebuild a stored run. If that is impossible, delete it and raise SomaError."""
        record: RunRecord | None = await self._transact(self._read, hint)
        if record is None:
            return None
        if record.finished:
            await self._delete(record)
            return None
        continuation = self._continuations.get(record.code)
        if continuation is None:
            raise await self._abandon(record, "this program no longer has the same `each`")
        parts = [await self._transact(self._read_part, record, n) for n in range(record.parts)]
        if None in parts:
            raise await self._abandon(record, "its items had not all been stored")
        plan = rebuilt_plan(continuation, "".join(parts))
        plan.start = record.done
        return _Run(plan, record, failures=await self._transact(self._read_failures, record))

    async def _abandon(self, record: RunRecord, reason: str) -> SomaError:
        await self._delete(record)
        entity = "" if record.entity is None else f" for '{record.entity}'"
        message = (
            f"a run of `{record.title}` in {self._cell.soma_path}{entity} was interrupted after"
            f" {record.done} of {record.total} items and cannot be finished: {reason}"
        )
        self._app.node_events.notify(message)
        return SomaError(message)

    # --- Steps ------------------------------------------------------------------------------------

    async def _execute(self, block: Block, run: _Run | None, has_effects: bool) -> None:
        """Run a plan, and the plans that the code after each loop returns."""
        while run is not None:
            record = run.record
            try:
                for number, part in enumerate(run.unstored, 1):
                    await self._transact(self._write_part, record, number, part)
                run = await self._run_loop(block, run, has_effects)
            except SomaError as error:
                if record is not None and error.kind not in UNFINISHED:
                    await self._delete(record)
                raise
            if record is not None and record.parts > limits.RUN_PARTS_DELETED:
                await self._delete(record)
            has_effects = True

    async def _run_loop(self, block: Block, run: _Run, has_effects: bool) -> _Run | None:
        """Run all items and, unless one has failed, the code after the loop. Raises SomaError.

        The plan is over item positions, and its transactions also advance the record.
        """
        plan, record = run.plan, run.record
        tolerate_old_values(self._app, self._cell, plan)
        failures = FailedItems(plan, run.failures)
        latest: Transaction | None = None

        async def step(positions: list[int]) -> None:
            nonlocal latest
            latest = CURRENT.get()
            self._advance(record, positions)
            await result_of(plan.step(list(plan.items[positions[0] : positions[-1] + 1])))

        async def recover(positions: list[int], error: SomaError) -> None:
            if error.kind in UNFINISHED:
                raise error
            # A second run of the batch would repeat its requests to other services.
            if len(positions) == 1 or (latest is not None and latest.final):
                await self._transact(self._skip, record, positions)
                failures.add(positions, error)
                return
            for position in positions:
                try:
                    await self._app.run(self._cell, True, tracked.step, ([position],))
                except SomaError as own:
                    await recover([position], own)

        async def rest() -> _Run | None:
            if failures.count:
                raise failures.error()
            if record is not None:
                self._expect(record, record.total)
                self._delete_some(record)
            result = None if plan.rest is None else await result_of(plan.rest())
            return self._store(block, result) if type(result) is Steps else None

        last = None if record is None and plan.rest is None else waiting_like(rest, plan.rest)
        tracked = Steps(
            plan.size, plan.name, range(len(plan.items)), waiting_like(step, plan.step), last
        )
        tracked.start = plan.start
        following: _Run | None = await run_batches(
            self._app, self._cell, tracked, has_effects, recover
        )
        if failures.count:  # it has no `rest`
            raise failures.error()
        return following

    async def _delete(self, record: RunRecord) -> None:
        while await self._transact(self._delete_some, record):
            pass

    async def _transact(self, body: Callable[..., Any], *args: Any) -> Any:
        return await transact(self._app, self._cell, partial(body, *args))

    # --- Inside transactions ----------------------------------------------------------------------

    def _store(self, block: Block, plan: Steps) -> _Run:
        """Store the continuation of a plan, unless there is nothing to resume or no way to."""
        survives = self._table.durable or type(self._cell).soma_scale is not None
        if plan.continuation is None or not survives or not (plan.items or plan.rest):
            return _Run(plan)
        code, variables = plan.continuation
        try:
            parts = encoded_parts(variables, plan)
        except SomaError as error:
            where = f"`each {plan.name}` of `{block.title}` in {self._cell.soma_path}"
            self._log(f"[scheduler] warning: {where} will not resume after a crash: {error}")
            return _Run(plan)
        app = self._app
        record = RunRecord(app.new_key(), *block, code, app.node, len(plan.items), len(parts))
        self._write(record)
        CURRENT.get().write(self._table, record.part_key(0), TableEntry(parts[0]))
        return _Run(plan, record, tuple(parts[1:]))

    def _advance(self, record: RunRecord | None, positions: list[int]) -> None:
        if record is not None:
            current = self._expect(record, positions[0])
            self._write(replace(current, done=positions[-1] + 1, node=self._app.node))

    def _skip(self, record: RunRecord | None, positions: list[int]) -> None:
        """Pass over failed items, and count them for a node that continues the run."""
        if record is not None:
            count = self._read_failures(record) + len(positions)
            self._advance(record, positions)
            CURRENT.get().write(self._table, record.failures_key, TableEntry(count))

    def _read_failures(self, record: RunRecord) -> int:
        entry = CURRENT.get().get(self._table, record.failures_key)
        return 0 if entry is None else int(entry.value)

    def _expect(self, record: RunRecord, done: int) -> RunRecord:
        """Return the current record. Raises SomaError if another node has advanced the run."""
        current = self._read(record)
        if current is None or current.finished or current.done != done:
            raise SomaError("another node continues this run", DEPOSED)
        return current

    def _read(self, record: RunRecord) -> RunRecord | None:
        entry = CURRENT.get().get(self._table, record.key)
        return None if entry is None else RunRecord(**entry.value)

    def _write(self, record: RunRecord) -> None:
        CURRENT.get().write(self._table, record.key, TableEntry(asdict(record)))

    def _read_part(self, record: RunRecord, number: int) -> str | None:
        self._expect(record, record.done)
        entry = CURRENT.get().get(self._table, record.part_key(number))
        return None if entry is None else str(entry.value)

    def _write_part(self, record: RunRecord, number: int, part: str) -> None:
        self._expect(record, 0)
        CURRENT.get().write(self._table, record.part_key(number), TableEntry(part))

    def _delete_some(self, record: RunRecord) -> bool:
        """End a run and delete as many of its rows as fit. Return whether any remain."""
        current = self._read(record)
        if current is None:
            return False
        if self._read_failures(record):
            CURRENT.get().write(self._table, record.failures_key, None)
        remaining = max(0, current.parts - limits.RUN_PARTS_DELETED)
        for number in range(remaining, current.parts):
            CURRENT.get().write(self._table, record.part_key(number), None)
        if remaining:
            self._write(replace(current, parts=remaining, finished=True))
        else:
            CURRENT.get().write(self._table, record.key, None)
        return remaining > 0


def stored_runs(reader: Reader, table: TableHandle) -> list[RunRecord]:
    """Return the runs in a cell's table."""
    rows = reader.scan(table, KeyRange(_RUN, "run!", limits.RUNS_AT_ONCE))
    return [RunRecord(**entry.value) for _, entry in rows]


def encoded_parts(variables: tuple[Value, ...], plan: Steps) -> list[str]:
    """Encode a continuation. Raises SomaError if it would not be read back unchanged."""
    state: dict[str, Value] = {"variables": list(variables)}
    if isinstance(plan.items, range):
        state["range"] = [plan.items.start, plan.items.stop, plan.items.step]
    else:
        state["items"] = plan.items
    if not _is_data(state):
        raise SomaError("its items or variables hold a lambda or an HTTP response")
    encoded, size = encode(state)[1], limits.RUN_PART_CHARS
    if len(encoded) > limits.RUN_STATE_CHARS:
        raise SomaError(f"its items and variables exceed {limits.RUN_STATE_CHARS:,} characters")
    return [encoded[start : start + size] for start in range(0, len(encoded), size)]


def rebuilt_plan(continuation: Continuation, encoded: str) -> Steps:
    """Return the plan whose `encoded_parts` have been joined."""
    state = decode("json", encoded)
    items = range(*state["range"]) if "range" in state else state["items"]
    return continuation(items, *state["variables"])


def tolerate_old_values(app: App, cell: Cell, plan: Steps) -> None:
    """Let a loop pass on the rows that it holds, even once no slot has their violations."""
    digest, variables = plan.continuation or ("", ())
    names = (*loop.holds for loop in loops_of(cell).values() if loop.digest == digest)
    kinds = [app.codecs.of(name) for name in names if app.spec.types.constraints_in(TypeName(name))]
    if (cause := CAUSE.get()) and contains_violation(kinds, [[*variables], plan.items]):
        cause.has_old_arguments = True


def _is_data(value: Value) -> bool:
    """Return whether storing a value loses nothing."""
    pending = [value]
    while pending:
        one = pending.pop()
        if type(one) is list:
            pending += one
        elif type(one) is dict:
            if as_data(one) is not one:
                return False
            pending += one.values()
        elif type(one) is Variant:
            pending += one.items or (one.fields or {}).values()
        elif type(one) not in _EXACT:
            return False
    return True
