"""Checks a history against the reference model. Like the model, it imports no product code.

The journal gives the serial order of the writes, so no search is needed: the checker replays it,
and places each call that left no record at the first position that explains its results.
"""

from collections import Counter
from copy import deepcopy
from typing import NamedTuple

from tests.system.model.features.base import Arguments, Mismatch, Rejected, expect
from tests.system.model.history_recorder import (
    ABORTED,
    CONFLICTED,
    ERROR,
    INDEFINITE,
    OK,
    PENDING,
    UNAVAILABLE,
    VIOLATED,
)
from tests.system.model.program_generator import FAILED


class Record(NamedTuple):
    """What a transaction reports about itself, in the journal and as its result."""

    name: str
    n: int
    k: str
    v: int
    now: int
    results: list

    def __str__(self):
        return f'{self.name}({self.n}, "{self.k}", {self.v}) at {self.now}'


class Model:
    """The state of all replicated features, or of one node's local features."""

    def __init__(self, program, local=False):
        self.program, self.local = program, local
        chosen = {name: one for name, one in program.features.items() if one.local == local}
        self.features = deepcopy(chosen)

    def differences(self, record, features=None, only_stable=False):
        """Run a transaction on the model or on `features`. Describe the results that differ."""
        features = self.features if features is None else features
        transaction = self.program.transactions.get(record.name, self.program.contents)
        arguments, found = Arguments(*record[1:5]), []
        if transaction.event and not self.local:
            feature, event = transaction.event
            getattr(features[feature], f"on_{event}")(arguments)
        for step, actual in zip(transaction.steps, record.results, strict=True):
            if step.local == self.local:
                try:
                    expected = step.operation.model(features[step.feature], arguments)
                except Rejected:
                    expected = FAILED
                if actual != expected and (step.operation.stable or not only_stable):
                    found.append(f"{step.feature}.{step.name} gave {actual}, the model {expected}")
        return "; ".join(found)

    def commit(self, record):
        wrong = self.differences(record)
        expect(not wrong, f"{'local ' if self.local else ''}result: in {record}, {wrong}")
        for feature in self.features.values():
            expect(not (rule := feature.broken_rule()), f'rule: {record} has violated "{rule}"')

    def rejection(self, record):
        """Return why no rule may reject a transaction in this state, or "" if one must."""
        features = deepcopy(self.features)
        for step in self.program.transactions[record.name].steps:
            step.operation.model(features[step.feature], Arguments(*record[1:5]))
        return "" if any(one.broken_rule() for one in features.values()) else "all rules hold"

    def dry_run(self, record, duration):
        """Return the differences for a transaction that commits nothing to this state.

        It may miss rows that expire within its `duration`, because it is validated at its end.
        """
        steps = [s for s in self.program.transactions[record.name].steps if not s.local]
        written = {step.feature for step in steps if step.operation.writes}
        timed = any(self.features[step.feature].reads_clock for step in steps)
        delays = (*range(duration, 0, -50), 0) if timed else (0,)
        for delay in delays:
            copies = {name: deepcopy(self.features[name]) for name in written}
            delayed = record._replace(now=record.now + delay)
            if not (wrong := self.differences(delayed, self.features | copies)):
                break
        return wrong

    def check_end(self, final):
        contents = Record(*final.contents)
        wrong = self.differences(contents)
        expect(not wrong, f"final state: {wrong}")
        for feature in self.features.values():
            feature.check_end(contents.now, final.tables)


def check(program, history, backend):
    """Raise Mismatch unless the model explains the history."""
    expect(not history.crashes, f"crash: {'; '.join(history.crashes)}")
    for call in history.calls:
        _check_status(program, call, bool(history.faults))
    journal = _records(max((final.journal for final in history.final), key=len))
    local_journals = [_records(final.local_journal) for final in history.final]
    _check_outcomes(program, history.calls, journal, local_journals)
    if backend.serializable:
        _check_serial_order(program, history, journal)
    else:
        _check_convergence(program, history, journal)
    for final, local_journal in zip(history.final, local_journals, strict=True):
        model = Model(program, local=True)
        for record in local_journal:
            model.commit(record)
        model.check_end(final)
    _check_atomicity(program, history, backend)
    if backend.has_backup:
        for final, restored in zip(history.final, history.restored, strict=True):
            _check_restored(Model(program), final.journal, restored.journal, restored)
            kept = [] if backend.on_postgres else final.local_journal  # not in the database
            _check_restored(Model(program, local=True), kept, restored.local_journal, restored)


def _check_restored(model, before, journal, restored):
    """Check a restored node. Background work may have extended the journal since `before`."""
    expect(journal[: len(before)] == before, "restore: the journal has changed")
    for record in _records(journal):
        model.differences(record)
    wrong = model.differences(Record(*restored.contents))
    expect(not wrong, f"restore: {wrong}")


def _records(journal):
    return [Record(*record) for record in journal]


def _check_status(program, call, faults):
    expect(call.status != ERROR, f"error: {call}")
    expect(call.status != PENDING, f"no response: {call}")
    transaction = program.transactions.get(call.request.handler)
    if call.status == CONFLICTED and transaction is not None:
        writes = any(step.operation.writes or step.local for step in transaction.steps)
        expect(writes, f"conflict in a handler that only reads: {call}")
        if transaction.sleeps:  # other nodes can overtake it every time
            return
    expect(faults or call.status in (OK, ABORTED, VIOLATED), f"failure without a fault: {call}")


def _check_outcomes(program, calls, journal, local_journals):
    """Check that each call took effect once, at most once or not at all, as its client was told."""
    shared, local = _by_call(journal), [_by_call(one) for one in local_journals]
    for call in calls:
        number, node = call.request.number, call.request.node
        transaction = program.transactions.get(call.request.handler)
        if transaction is None:  # a handler with `each`, which returns its last record
            records = shared.get(number, [])
            expect(call.status != OK or records[-1:] == _records([call.result]), f"lost: {call}")
            expect(call.status not in (UNAVAILABLE, CONFLICTED) or not records, f"applied: {call}")
            continue
        for journalled, records in (
            (transaction.in_journal, shared.get(number, [])),
            (transaction.in_local_journal, local[node].get(number, [])),
        ):
            expect(len(records) <= 1, f"applied twice: {call}")
            if call.status == OK and journalled:
                expect(records == _records([call.result]), f"lost: {call}; stored is {records}")
            elif call.status != INDEFINITE:
                expect(not records, f"applied: {call}")


def _by_call(journal):
    found = {}
    for record in journal:
        found.setdefault(record.n, []).append(record)
    return found


def _check_atomicity(program, history, backend):
    """Check that each transaction on both replicated and local memory is in both journals."""

    def mixed(journal):
        both = {n for n, t in program.transactions.items() if t.in_journal and t.in_local_journal}
        # Background work continues while the final states are read, one node after another.
        end = min(Record(*final.contents).now for final in history.final) - 2_000
        end = end if backend.timed else float("inf")
        return [repr(r) for r in _records(journal) if r.name in both and r.now < end]

    shared = mixed(history.final[-1].journal)
    local = [mixed(final.local_journal) for final in history.final]
    difference = Counter(shared)
    difference.subtract(record for records in local for record in records)
    expect(not +difference, f"partial commit: only replicated memory has {list(+difference)}")
    expect(not -difference, f"partial commit: only local memory has {list(-difference)}")
    if backend.serializable:
        for records in local:
            remaining = iter(shared)
            expect(
                all(record in remaining for record in records), "order: the two journals disagree"
            )


def _check_serial_order(program, history, journal):
    """Check strict serializability, and each node's final state."""
    model, order = Model(program), RealTimeOrder(program, history.calls, journal)
    for final in history.final:
        prefix = _records(final.journal) == journal[: len(final.journal)]
        expect(prefix, "divergence: the nodes have different journals")
    for position in range(len(journal) + 1):
        order.place_reads(model)
        for final in history.final:
            if len(final.journal) == position:
                model.check_end(final)
        if position < len(journal):
            order.place_write(position, journal[position])
            model.commit(journal[position])
    order.check_placed_before(float("inf"), "the end")


class RealTimeOrder:
    """Places calls in the serial order, each after all calls that had ended before it began."""

    def __init__(self, program, calls, journal):
        self._program = program
        self._calls = {call.request.number: call for call in calls}
        self._last = {record.n: position for position, record in enumerate(journal)}
        self._unplaced = {
            call.request.number: call
            for call in calls
            if call.request.number in self._last or self._read_replicated_memory(call)
        }
        self._attempts = {}

    def _read_replicated_memory(self, call):
        if call.status not in (OK, ABORTED, VIOLATED):
            return False
        return not all(step.local for step in self._program.transactions[call.result[0]].steps)

    def _first_end(self):
        return min((call.ended for call in self._unplaced.values()), default=float("inf"))

    def place_reads(self, model):
        """Place the read-only and aborted calls that the current state explains."""
        first_end = self._first_end()
        for number, call in list(self._unplaced.items()):
            if number in self._last:
                continue
            record = Record(*call.result)
            # An `[outside]` handler runs in no transaction, and may read an older state.
            if call.began < first_end or self._program.transactions[record.name].outside:
                if call.status == VIOLATED:
                    self._attempts[number] = model.rejection(record)
                else:
                    self._attempts[number] = model.dry_run(record, call.duration)
                if not self._attempts[number]:
                    del self._unplaced[number]
                    first_end = self._first_end()

    def place_write(self, position, record):
        if (call := self._calls.get(record.n)) is not None:
            self.check_placed_before(call.began, call)
            if self._last[record.n] == position:
                del self._unplaced[record.n]

    def check_placed_before(self, began, successor):
        for number, call in sorted(self._unplaced.items(), key=lambda item: item[1].ended):
            if call.ended < began:
                why = self._attempts.get(number)
                expect(not why, f"read: no state explains {call}; in the last, {why}")
                raise Mismatch(f"order: {call} ended before {successor}, but is ordered after it")


def _check_convergence(program, history, journal):
    """Check that all replicas hold the sum of the same writes. Results may have been stale."""
    model = Model(program)
    for record in journal:
        model.differences(record)
    for call in history.calls:
        if call.status in (OK, ABORTED):
            wrong = Model(program).differences(Record(*call.result), only_stable=True)
            expect(not wrong, f"result: in {call}, {wrong}")
    for final in history.final:
        expect(_records(final.journal) == journal, "divergence: the nodes have different journals")
        model.check_end(final)
