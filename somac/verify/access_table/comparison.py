"""Compares the access table of a program with the recorded one.

Equal fingerprints need no further work. The solver compares the policies that have changed.
"""

from collections.abc import Iterator
from functools import cached_property

from ...frontend import nodes as n
from ...frontend.program import Program
from ...frontend.source import Span
from ...manifest import Manifest
from ...resolve.access.policies import policies_of
from ...resolve.code.effects import effects_of
from ...typecheck import infer
from ...workflows.sequential import without_generated_code
from .changes import (
    Change,
    Details,
    Kind,
    difference,
    difference_in_words,
    once_per_cause,
    words_of,
)
from .earlier_version import likely_renames, with_earlier_names, with_recorded_policies
from .recording import table_of
from .route_comparison import changes_since_format_2, route_changes, since_format_3
from .slots import OPERATIONS, condition_fingerprints, named_slots
from .table import FORMAT, PART, Entry, Table
lazy from ..prover.access.widening import Outcome, PolicyComparison, Verdict


def changes_since(
    recorded: Table, current: Table, program: Program, manifest: Manifest
) -> list[Change]:
    """Return the differences between a recorded table and the `current` one of a program."""
    changes = list(_Comparison(recorded, current, program, manifest).changes())
    may_be_renamed = _undecided(changes) and recorded.format > 2
    renames = likely_renames(program, recorded, current) if may_be_renamed else {}
    if renames and (earlier := with_earlier_names(program, renames)):
        others = list(
            _Comparison(recorded, table_of(earlier, manifest), earlier, manifest).changes()
        )
        if _undecided(others) < _undecided(changes):
            pairs = ", ".join(f"`{old}` is now `{new}`" for new, old in renames.items())
            outcome = (
                "" if any(x.fails for x in others) else "; apart from that, access is no wider"
            )
            return [Change(Kind.RENAMED, f"renamed: {pairs}{outcome}"), *once_per_cause(others)]
    return once_per_cause(changes)


def _undecided(changes: list[Change]) -> int:
    return sum(change.kind is Kind.CHANGED for change in changes)


class _Comparison:
    def __init__(
        self, recorded: Table, current: Table, program: Program, manifest: Manifest
    ) -> None:
        self._recorded, self._current = recorded, current
        self._program, self._manifest = program, manifest

    def changes(self) -> Iterator[Change]:
        gone = sorted(self._recorded.slots.keys() - self._current.slots.keys())
        for name, entry in self._current.slots.items():
            if name in self._recorded.slots:
                yield from self._of_slot(name, self._recorded.slots[name], entry)
            elif entry.news or gone:  # It may have taken the place of a stricter one.
                details = difference("", entry.text)
                yield Change(Kind.CHANGED, f"the slot `{name}` is new", entry.location, details)
            else:
                yield Change(Kind.NARROWER, f"the new slot `{name}` is private, but not recorded")
        for name in gone:
            yield Change(Kind.NARROWER, f"the slot `{name}` is gone")
        if self._recorded.format > 2:
            yield from self._of_inputs()
            changes = route_changes(self._recorded, self._current)
            yield from changes if self._recorded.format == FORMAT else since_format_3(changes)
        else:
            yield from changes_since_format_2(self._recorded, self._current)

    def _of_inputs(self) -> Iterator[Change]:
        for name, new in self._current.inputs.items():
            slot, _, path = name.partition(PART)
            if (old := self._recorded.inputs.get(name)) is None:
                continue  # Whatever has begun to read it is compared itself.
            if old.text != new.text:
                if path:
                    sentence = f"`{slot}.{path}` has another default"
                    rows = f"each row of `{slot}` that is stored without `{path}`"
                else:
                    sentence = f"the rows of `{slot}` have another lifetime"
                    rows = f"those of `{slot}` that now last longer, or expire or are lost sooner"
                edit = ("was", old.text or "no default"), ("now", new.text or "no default")
                details = (*edit, ("rows", rows), ("read by", new.reader))
                yield Change(Kind.CHANGED, sentence, new.location, details)

    # --- Slots ------------------------------------------------------------------------------------

    def _of_slot(self, name: str, old: Entry, new: Entry) -> Iterator[Change]:
        # If a slot is gone, a cascade from it may just have another name now.
        is_certain = self._recorded.slots.keys() <= self._current.slots.keys()
        kind = Kind.WIDER if is_certain else Kind.CHANGED
        for added in (new.reasons[x] for x in new.allowed if x not in old.allowed):
            yield Change(kind, f"{kind.value} access to `{name}`: {added.text}", added.location)
        if {*old.allowed} - {*new.allowed}:
            yield Change(Kind.NARROWER, f"`{name}` has lost a role or a cascade")
        pairs = zip(OPERATIONS, old.required, new.required, strict=True)
        if changed := [operation for operation, before, after in pairs if before != after]:
            yield from self._of_policies(name, changed)

    def _of_policies(self, name: str, operations: list[str]) -> Iterator[Change]:
        if not self._is_rebuilt(name):
            sentence = f"the policies of `{name}` have changed, and cannot be compared"
            location, edits = self._location(name, operations[0]), self._edits(name)
            yield Change(Kind.CHANGED, sentence, location, edits, cause=edits)
            return
        verdicts = {x: self._widening(name, x, is_reversed=False) for x in operations}
        outcomes = {verdict.outcome for verdict in verdicts.values()}
        if outcomes <= {Outcome.UNDECIDED, Outcome.NO_WIDER} and self._is_respelled(name):
            yield Change(Kind.EQUAL, f"the policies of `{name}` admit the same", is_proved=True)
            return
        for outcome in (Outcome.WIDER, Outcome.UNDECIDED):
            if affected := [x for x, verdict in verdicts.items() if verdict.outcome is outcome]:
                what, is_wider = f"{', '.join(affected)} rows of `{name}`", outcome is Outcome.WIDER
                sentence = f"wider access under the policies: more callers can now {what}"
                if not is_wider:
                    sentence = f"the policies have changed, and more callers may be able to {what}"
                edits = self._edits(name)
                details = (*edits, *verdicts[affected[0]].example)
                kind = Kind.WIDER if is_wider else Kind.CHANGED
                yield Change(
                    kind, sentence, self._location(name, affected[0]), details, cause=edits
                )
        if set(verdicts.values()) == {Verdict(Outcome.NO_WIDER)}:
            losses = (self._widening(name, x, is_reversed=True).outcome for x in operations)
            if all(outcome is Outcome.NO_WIDER for outcome in losses):
                yield Change(
                    Kind.EQUAL,
                    f"the policies of `{name}` are proved to admit the same",
                    is_proved=True,
                )
            else:
                yield Change(
                    Kind.NARROWER,
                    f"the policies of `{name}` are proved to be no wider",
                    is_proved=True,
                )

    @cached_property
    def _earlier(self) -> Program | None:
        return with_recorded_policies(self._program, self._recorded)

    def _is_rebuilt(self, name: str) -> bool:
        """Return whether the recorded policies of a slot still mean what they meant."""
        if self._earlier is None:
            return False
        earlier = without_generated_code(self._earlier)
        if (found := named_slots(earlier).get(name)) is None:
            return False
        is_same = condition_fingerprints(earlier, found[1]) == self._recorded.slots[name].required
        return is_same and not _has_type_error(earlier, found[1])

    def _is_respelled(self, name: str) -> bool:
        """Return whether the recorded policies of a slot have the same normal form."""
        assert self._earlier is not None
        old, new = (
            condition_fingerprints(program, named_slots(program)[name][1], keeps_order=False)
            for program in map(without_generated_code, (self._earlier, self._program))
        )
        return old == new

    @cached_property
    def _solver(self) -> PolicyComparison:
        assert self._earlier is not None
        return PolicyComparison(self._earlier, self._program, self._manifest)

    def _widening(self, name: str, operation: str, is_reversed: bool) -> Verdict:
        old, new = self._solver.old, self._solver.new
        table = new.table_of(named_slots(self._program)[name][1]).name
        narrow, wide = (new, old) if is_reversed else (old, new)
        return self._solver.widening(narrow, wide, table, operation)

    def _location(self, name: str, operation: str) -> Span:
        """Return the policy of an operation that the record lacks, or else its last one."""
        slot = named_slots(self._program)[name][1]
        recorded = words_of(self._recorded.slots[name].text)
        own = (
            x for x in policies_of(self._program) if x.slot is slot and operation in x.operations
        )
        spans = [slot.span, *(policy.node.span for policy in own)]
        written = (span for span in spans[1:] if span.text.startswith("policy"))
        return next((span for span in written if words_of(span.text) not in recorded), spans[-1])

    def _edits(self, name: str) -> Details:
        """Return the changed lines of a slot's policies, or else of the helpers and the tenant."""
        tables = self._recorded, self._current
        own = (x.slots[name].text for x in tables)
        shared = ("\n".join([*x.helpers.values(), *_tenant_lines(x)]) for x in tables)
        edits = difference if self._recorded.format == FORMAT else difference_in_words
        return edits(*own) or edits(*shared)


def _has_type_error(program: Program, slot: n.Slot) -> bool:
    """Return whether the policies of a slot have one, as after a field has been removed."""
    policies = (policy.body for policy in policies_of(program) if policy.slot is slot)
    spans = [body.root.span for body in effects_of(program).graph.reachable(policies)]
    errors = (mismatch.span for mismatch in infer(program).mismatches)
    return any(x.source == y.source and x.start <= y.start < x.end for y in errors for x in spans)


def _tenant_lines(table: Table) -> Iterator[str]:
    for entry in table.slots.values():
        _, keyword, rest = f"\n{entry.text}".partition("\ntenant ")
        yield keyword + rest.partition("\npolicy ")[0]
