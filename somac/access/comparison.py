"""Compares the access table of a program with the recorded one.

Equal fingerprints need no further work. The solver compares the policies that have changed.
"""

from __future__ import annotations

from collections.abc import Iterator
from difflib import unified_diff
from enum import Enum
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from ..frontend import nodes as n
from ..frontend.program import Program
from ..frontend.source import Span
from ..manifest import Manifest
from ..resolve.access.policies import policies_of
from ..resolve.code.effects import effects_of
from ..typecheck import infer
from ..workflows.sequential import without_generated_code
from .earlier_version import likely_renames, with_earlier_names, with_recorded_policies
from .recording import table_of
from .slots import OPERATIONS, condition_fingerprints, named_slots
from .table import Entry, Table
from .table_file import recorded_routes

if TYPE_CHECKING:
    from ..prove.access.widening import PolicyComparison, Verdict

Details = tuple[tuple[str, str], ...]
_INDIRECT = "its lines read the same, but a variable or a helper in them is computed differently"
AFFECTED_MAX = 5
"""The most lines that name what such a variable or helper affects."""


class Kind(Enum):
    """How a part of the program differs from its entry. The first three need a review."""

    WIDER = "wider"
    CHANGED = "changed"  # and may be wider
    RENAMED = "renamed"
    NARROWER = "narrower"
    EQUAL = "equal"


class Change(NamedTuple):
    """A difference, as a sentence with labelled `details`. If it `is_proved`, by the solver."""

    kind: Kind
    sentence: str
    location: Span | None = None
    details: Details = ()
    is_proved: bool = False

    @property
    def fails(self) -> bool:
        return self.kind in (Kind.WIDER, Kind.CHANGED, Kind.RENAMED)


def changes_since(
    recorded: Table, current: Table, program: Program, manifest: Manifest
) -> list[Change]:
    """Return the differences between a recorded table and the `current` one of a program."""
    changes = list(_Comparison(recorded, current, program, manifest).changes())
    renames = likely_renames(program, recorded, current) if _undecided(changes) else {}
    if renames and (earlier := with_earlier_names(program, renames)):
        others = list(
            _Comparison(recorded, table_of(earlier, manifest), earlier, manifest).changes()
        )
        if _undecided(others) < _undecided(changes):
            pairs = ", ".join(f"`{old}` is now `{new}`" for new, old in renames.items())
            outcome = (
                "" if any(x.fails for x in others) else "; apart from that, access is no wider"
            )
            return [Change(Kind.RENAMED, f"renamed: {pairs}{outcome}"), *others]
    return changes


def _undecided(changes: list[Change]) -> int:
    return sum(change.kind is Kind.CHANGED for change in changes)


class _Comparison:
    def __init__(
        self, recorded: Table, current: Table, program: Program, manifest: Manifest
    ) -> None:
        self._recorded, self._current = recorded, current
        self._program, self._manifest = program, manifest

    def changes(self) -> Iterator[Change]:
        for name, entry in self._current.slots.items():
            if name in self._recorded.slots:
                yield from self._of_slot(name, self._recorded.slots[name], entry)
            else:
                details = _difference("", entry.text)
                yield Change(Kind.CHANGED, f"the slot `{name}` is new", entry.location, details)
        for name in sorted(self._recorded.slots.keys() - self._current.slots.keys()):
            yield Change(Kind.NARROWER, f"the slot `{name}` is gone")
        yield from self._of_routes()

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
        from ..prove.access.widening import Outcome, Verdict  # imports the prover

        if not self._is_rebuilt(name):
            sentence = f"the policies of `{name}` have changed, and cannot be compared"
            yield Change(
                Kind.CHANGED, sentence, self._location(name, operations[0]), self._edits(name)
            )
            return
        verdicts = {x: self._widening(name, x, is_reversed=False) for x in operations}
        for outcome in (Outcome.WIDER, Outcome.UNDECIDED):
            if affected := [x for x, verdict in verdicts.items() if verdict.outcome is outcome]:
                what, is_wider = f"{', '.join(affected)} rows of `{name}`", outcome is Outcome.WIDER
                sentence = f"wider access under the policies: more callers can now {what}"
                if not is_wider:
                    sentence = f"the policies have changed, and more callers may be able to {what}"
                details = (*self._edits(name), *verdicts[affected[0]].example)
                kind = Kind.WIDER if is_wider else Kind.CHANGED
                yield Change(kind, sentence, self._location(name, affected[0]), details)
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

    @cached_property
    def _solver(self) -> PolicyComparison:
        from ..prove.access.widening import PolicyComparison

        assert self._earlier is not None
        return PolicyComparison(self._earlier, self._program, self._manifest)

    def _widening(self, name: str, operation: str, is_reversed: bool) -> Verdict:
        old, new = self._solver.old, self._solver.new
        table = new.table_of(named_slots(self._program)[name][1]).name
        narrow, wide = (new, old) if is_reversed else (old, new)
        return self._solver.widening(narrow, wide, table, operation)

    def _location(self, name: str, operation: str) -> Span:
        """Return the policy of an operation that the record lacks, or else its last one."""
        slot, recorded = (
            named_slots(self._program)[name][1],
            _words(self._recorded.slots[name].text),
        )
        own = (
            x for x in policies_of(self._program) if x.slot is slot and operation in x.operations
        )
        spans = [slot.span, *(policy.node.span for policy in own)]
        written = (span for span in spans[1:] if span.text.startswith("policy"))
        return next((span for span in written if _words(span.text) not in recorded), spans[-1])

    def _edits(self, name: str) -> Details:
        """Return the changed lines of a slot's policies, or else of the helpers and the tenant."""
        tables = self._recorded, self._current
        own = (f"{x.slots[name].tenant}\n{x.slots[name].text}" for x in tables)
        shared = ("\n".join([*x.helpers.values(), *_tenant_lines(x)]) for x in tables)
        return _difference(*own) or _difference(*shared)

    # --- Routes -----------------------------------------------------------------------------------

    def _of_routes(self) -> Iterator[Change]:
        recorded = recorded_routes(self._recorded)
        gone = {
            x.identity: name for name, x in recorded.items() if name not in self._current.routes
        }
        for name, entry in self._current.routes.items():
            if name not in recorded and (earlier := gone.pop(entry.identity, None)):
                yield Change(Kind.EQUAL, f"renamed: `{earlier}` is now `{name}`")
                recorded[name] = recorded[earlier]
            yield from _of_route(name, recorded.get(name), entry)
        for name in gone.values():
            yield Change(Kind.NARROWER, f"the route `{name}` is gone, with its guards")


def _of_route(name: str, old: Entry | None, new: Entry) -> Iterator[Change]:
    if old is None:
        if new.allowed:
            details = _difference("", new.text)
            yield Change(Kind.CHANGED, f"`{name}` {new.news}", new.location, details)
        elif new.is_recorded:
            yield Change(Kind.NARROWER, f"the guards of `{name}` are not recorded")
        return
    added = [new.reasons[x] for x in new.allowed if x not in old.allowed]
    has_lost = not {*old.required} <= {*new.required}
    if added or has_lost:
        what = "a guard or a condition" if has_lost else "what it does beyond the policies"
        details = _difference(old.text, new.text)
        if not details:  # A variable or a helper has changed.
            affected = sorted({reason.text for reason in added})
            if len(affected) > AFFECTED_MAX:
                affected[AFFECTED_MAX - 1 :] = [f"{len(affected) - AFFECTED_MAX + 1} more"]
            details = (*(("affects", text) for text in affected), ("note", _INDIRECT))
        yield Change(Kind.CHANGED, f"`{name}` has changed {what}", new.location, details)
    elif (old.required, old.allowed) != (new.required, new.allowed):
        yield Change(Kind.NARROWER, f"`{name}` does less, or has further conditions")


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


def _words(text: str) -> str:
    return "".join(text.split())


def _difference(old: str, new: str) -> Details:
    """Return the lines that only one of two texts has."""
    before, after = ([x.strip() for x in text.splitlines() if x.strip()] for text in (old, new))
    lines = list(unified_diff(before, after, n=0, lineterm=""))[2:]
    return tuple(({"-": "was", "+": "now"}[x[0]], x[1:]) for x in lines if x[0] != "@")
