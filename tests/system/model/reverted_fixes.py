"""Fixed bugs, patched back into the product. Ordinary generated programs must expose each."""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from somac.check import passes
from somac.resolve.annotations import routes
from somart.cluster.eventual.replicated_memory import ReplicatedStore
from somart.cluster.strong import transactions
from somart.cluster.strong.local_half import LocalHalves
from somart.cluster.strong.pending_writes import PendingWrites
from somart.core.backends.sqlite.index_tables import IndexTables
from somart.core.jobs import resumable_runs
from somart.core.jobs.resumable_runs import ResumableRuns
from somart.core.jobs.served_ticks import ServedTicks
from somart.core.jobs.state_timeouts import StateTimeout
from somart.core.jobs.transactions import resolved
from somart.core.storage.interface import KeyRange
from somart.core.txn import cell
from somart.core.txn.machines import entity_state_machine
from somart.core.txn.machines.arrivals import arrival_key
from somart.core.txn.outbox import job_outbox
from somart.core.txn.outcomes.caught_failures import result_of
from somart.core.txn.slots import slot_history
from somart.core.txn.slots.slot import Slot
from somart.core.txn.slots.slot_rows import SlotRows
from somart.core.txn.transaction import CURRENT
from somart.core.workflows import workflow
from tests.system.model.laws.entry_points import EntryPointTrial
from tests.system.model.laws.generic_helpers import GenericTrial
from tests.system.model.laws.trial import LawTrial
from tests.system.model.model_backends import BACKENDS
from tests.system.model.model_trial import Trial


class Bug(NamedTuple):
    """`symptom` is a part of the mismatch that it causes, and `first` the first seed to try.

    Without a `backend`, the laws look for it, and not the reference model. To save time, they
    skip the seeds that have not drawn the constructs and laws that it `needs`. `trial` makes the
    trial of a seed.
    """

    revert: Callable
    backend: str | None
    symptom: str
    first: int
    needs: frozenset[str]
    trial: Callable

    def find(self, seeds):
        """Return the first of `seeds` that shows the symptom and its mismatch, or None.

        The same trial must pass with the fix, so that no other bug gets the credit.
        """
        for seed in seeds:
            trial = Trial(BACKENDS[self.backend], seed) if self.backend else self.trial(seed)
            if self.needs and not self.needs <= {*trial.laws, *trial.program.traits}:
                continue
            with pytest.MonkeyPatch.context() as patch:
                self.revert(patch)
                mismatch = trial.mismatch()
            fits = "Error: " not in mismatch.replace(self.symptom, "")
            assert fits, f"the patch no longer fits the code: {mismatch}"
            if self.symptom in mismatch and not trial.mismatch():
                return seed, mismatch
        return None


BUGS = {}


def bug(backend, symptom, first=0, needs="", trial=LawTrial):
    def declare(revert):
        traits = frozenset(needs.split())
        BUGS[revert.__name__] = Bug(revert, backend, symptom, first, traits, trial)

    return declare


@bug("memory", "ms early", first=18)
def timeout_of_an_earlier_visit(patch):
    """State timeouts trust the due times of their last scan."""

    async def run(self, runs, notify):
        now = self._app.engine.clock()
        for due in vars(self).get("scanned", ()):
            if due.at <= now:
                await self._run_for(runs, notify, arrival_key(due.instance))
        self.scanned = sorted(self.waiting())
        return max(1, self.scanned[0].at - now) if self.scanned else self._info.milliseconds

    def begin(self, instance):
        entry = self._entry(instance)
        if entry is None or not self._due(entry):
            return None
        self._record_attempt(instance, entry, 0, 0)
        return entry.value["since"]

    patch.setattr(StateTimeout, "run", run)
    patch.setattr(StateTimeout, "begin", begin)


@bug("raft-3", "job: it ran", first=14)
def cancel_misses_a_job(patch):
    """`cancel` looks for jobs outside the transaction, so finding none is never validated."""

    def candidates(transaction, table, call):
        prefix = job_outbox.key_prefix(*call)
        keys = transaction.app.engine.hints().keys(table, KeyRange(f"{prefix}.", f"{prefix}/"))
        own = transaction.writes[table].data if table in transaction.writes else ()
        keys += [key for key in own if key.startswith(prefix)]
        return [(key, entry) for key in keys if (entry := transaction.get(table, key))]

    patch.setattr(job_outbox, "_candidates", candidates)


@bug("sqlite", " sees ", first=10)
def each_writes_stale_rows(patch):
    """`each` reads its rows only once."""
    patch.setattr(SlotRows, "keys_of", lambda self, values: [[value] for value in values])


@bug("raft-1", "never finished", first=26)
def each_in_a_timer_is_abandoned(patch):
    """The remaining steps of a timer's `each` are lost with the node that runs them."""
    patch.setattr(ResumableRuns, "interrupted", lambda self, hints: [])


@bug("raft-1", "timer: ", first=8)
def timers_are_named_by_position(patch):
    """After an upgrade that reorders them, a block inherits the due time of another."""
    plain = ServedTicks.__init__

    def init(self, app, table, key, position):
        plain(self, app, table, position, position)

    patch.setattr(ServedTicks, "__init__", init)


@bug("raft-1", "local result", first=19)
def local_commits_ignore_mixed_ones(patch):
    """A transaction on local memory neither sees nor waits for a pending mixed transaction."""
    plain = transactions.StrongCommitter.begin

    def begin(self, plan):
        reader = plain(self, plan)
        reader.writes = {table: writes for table, writes in reader.writes.items() if table.strong}
        return reader

    patch.setattr(transactions.StrongCommitter, "begin", begin)
    patch.setattr(transactions.LogBypass, "poll", lambda *_: None)  # only the log has pending ones
    patch.setattr(PendingWrites, "unseen_write", lambda self, reads: None)


@bug("raft-3", "partial commit", first=19)
def local_half_is_dropped(patch):
    """After a crash or a timeout, the local writes of a mixed transaction are discarded."""
    plain = LocalHalves._on_fenced
    patch.setattr(LocalHalves, "_on_fenced", lambda self, _, answer: plain(self, False, answer))


@bug("raft-1", "versions: ", first=8)
def versions_overwrite_each_other(patch):
    """All versions of a row get the same key."""
    plain, position = slot_history.version_key, slot_history.Position(1, 1, "")
    patch.setattr(slot_history, "version_key", lambda row, _: plain(row, position))


@bug("raft-1", "[outside] handler writes nothing", first=10)
def ttl_readers_delete(patch):
    """A reader of a strong slot deletes its expired rows."""

    def deleting(read):
        def delete_and_read(self, *arguments, **options):
            if self.table.strong:
                for key in self.table.overdue(self._clock()):
                    if CURRENT.get().get(self.table, key) is None:
                        CURRENT.get().write(self.table, key, None)
            return read(self, *arguments, **options)

        return delete_and_read

    for name in ("get", "len", "keys"):
        patch.setattr(Slot, name, deleting(getattr(Slot, name)))


@bug("sqlite", "index differs from scan", first=167)
def partial_index_is_checkpointed(patch):
    """An index whose build a kill has interrupted counts as complete."""
    plain = IndexTables._load
    patch.setattr(IndexTables, "_load", lambda self, *row: plain(self, *row[:-1], None))


@bug(
    None,
    "KeyError: 'Shop.#next_id'",
    first=138,
    needs="drawn_ids strong_scale export_import restart",
)
def id_floor_precedes_the_counters(patch):
    """A node with `scale` applies the ids of an import before it has restored its counters."""
    plain = ReplicatedStore.skip_ids

    def skip_ids(self, table, floor):
        self._early_floors = None
        plain(self, table, floor)

    patch.setattr(ReplicatedStore, "skip_ids", skip_ids)


def _imported_routes_are_helpers(patch):
    patch.setattr(routes, "_is_library", lambda program, cell, _: routes.is_imported(program, cell))


@bug(None, "expected Summary, got Item", first=12, needs="moved_cell narrow_results")
def moved_route_cannot_drop_fields(patch):
    _imported_routes_are_helpers(patch)


@bug(None, "'anonymous user' is no error", first=20, needs="moved_cell")
def moved_route_trusts_its_caller(patch):
    _imported_routes_are_helpers(patch)


@bug(None, "Serves ", first=2, needs="moved_cell")
def moved_route_loses_its_comment(patch):
    _imported_routes_are_helpers(patch)


@bug(None, "the state_timeout stores [true", trial=EntryPointTrial)
def timeout_drops_its_failure(patch):
    patch.setattr(resumable_runs, "result_of", resolved)


@bug(None, "the signal stores [false", trial=EntryPointTrial)
def failure_of_a_receiver_aborts_the_emitter(patch):
    async def emit(self, name, *args, to=""):
        for _, method in self._soma_announce(name, args, to):
            await result_of(method(*args))

    patch.setattr(cell.Cell, "emit_async", emit)


@bug(None, "the effect stores [true", trial=EntryPointTrial)
def transition_drops_the_failure_of_its_effect(patch):
    patch.setattr(entity_state_machine, "unless_failed", lambda result: result)
    patch.setattr(entity_state_machine, "result_of", resolved)


@bug(None, "the step stores [true", trial=EntryPointTrial)
def step_takes_a_failure_for_its_result(patch):
    patch.setattr(workflow, "check_step_result", lambda result: None)


@bug(None, "sort_by(xs, \"key\")', '$') of String", first=3, trial=GenericTrial)
def generic_helper_silently_sorts_otherwise(patch):
    patch.setattr(passes, "lost_types", lambda program: [])
