"""Recognizes, at the end of a trace, the faults that a row policy cannot prevent.

    hidden row     a check such as "this name is free" passes because the policy hides the row
    self-grant     a caller writes the row that gives them access, such as a membership
    leak           a response contains data from a row that its caller may not read
    foreign write  a caller changes another user's data under a bypass

A hidden row in a scoped query, such as a quota per user, needs `[per_user]`. The other faults are
judged for a *stranger*: a user who needs no role, and whom nobody names. See design/verifier.md.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, Literal, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity
from somart.core.errors import FINAL, INTERNAL

from ....frontend import nodes as n
from ....frontend.declarations.policies import READ
from ....frontend.program import Program
from ....resolve.access.absence_checks import AbsenceCheck, absence_checks
from ....resolve.access.defeated_checks import is_accepted, is_scoped_query
from ....resolve.access.policies import RowPolicy, policies_of, restricting
from ....resolve.access.policy_gaps import Exposure, Grant, PolicyGaps
from ....resolve.access.rights import rights_of
from ....resolve.code.name_resolution import FoundSlot
from .access_model import AccessModel, AccessStep, Call
from .caller_knowledge import CallerKnowledge, is_generated, rows_of_test
from .program_state import key_parts, scalars_in

FaultKind = Literal["hidden row", "scoped query", "self-grant", "leak", "foreign write"]
RowOperation = Literal["read", "insert", "update", "delete"]
HIDDEN_ROW: Final = "hidden row"
SCOPED_QUERY: Final = "scoped query"
SELF_GRANT: Final = "self-grant"
LEAK: Final = "leak"
FOREIGN_WRITE: Final = "foreign write"
SECRET_TEXT = "secret"
SECRET_NUMBERS = (7919, 487, 83)
"""The values that the search stores in protected rows, to recognize them elsewhere."""

_SECRET = re.compile(rf"(?i){SECRET_TEXT}\d+|\b(?:{'|'.join(map(str, SECRET_NUMBERS))})\b")


class Access(NamedTuple):
    """An operation on a protected slot."""

    slot: n.Slot
    operation: RowOperation


class Fault(NamedTuple):
    """What a call does despite `policy`. Unless it `is_violation`, it may be intended.

    `access` is what the caller has done although the policies deny it, if anything, and `rows` are
    the facts concerned. `leaked` is the text from them that a response shows.
    """

    kind: FaultKind
    policy: RowPolicy
    sentence: str
    is_violation: bool = False
    access: Access | None = None
    rows: tuple[int, ...] = ()
    leaked: str = ""

    @property
    def key(self) -> tuple[object, ...]:
        """What the counterexamples of one fault have in common, besides their handler."""
        access = (id(self.access.slot), self.access.operation) if self.access else None
        return self.kind, id(self.policy), access


class _Write(NamedTuple):
    """A change of a protected slot. `row` is the old fact, or the new one of an insertion."""

    slot: FoundSlot
    operation: RowOperation
    row: int


class FaultDetector:
    """Tests traces for the absence `checks` that are not proved safe, and for the other `gaps`."""

    def __init__(
        self, program: Program, model: AccessModel, checks: Sequence[AbsenceCheck], gaps: PolicyGaps
    ) -> None:
        self._program = program
        self._model = model
        self._facts = model.world.facts
        self._checks = checks
        self._gaps = gaps
        self.knowledge = CallerKnowledge(program, model, gaps)
        self._protected = {id(policy.slot): _slot_of(policy) for policy in policies_of(program)}
        self._bypassed_writes: dict[tuple[str, str], dict[int, Exposure]] = {}
        """The slots that each entry may write under a bypass."""
        for exposure in gaps.exposures:
            if READ not in exposure.operations:
                name = exposure.entry.cell.name, exposure.entry.name
                self._bypassed_writes.setdefault(name, {})[id(exposure.slot[1])] = exposure
        hiding = (
            policy for policy in policies_of(program) if policy in restricting(program, policy.slot)
        )
        self._hiding = list({id(policy.slot): policy for policy in reversed([*hiding])}.values())
        """The first policy of each slot that can hide rows."""

    def faults(self, trace: Sequence[AccessStep]) -> Iterator[Fault]:
        """Yield the faults that the last step of `trace` shows."""
        last = trace[-1]
        if last.call.caller is SYSTEM:
            return
        if last.denials and not last.is_rejected:
            yield from self._hidden_rows(last)
        if not _is_unprivileged(trace):
            return
        reported = set()
        faults = list(self._accesses(trace))
        if faults and any(map(self._model.needs_roles, _own_steps(trace))):
            return
        for fault in faults:
            if fault.key not in reported and not self._needs_secret(trace, fault):
                reported.add(fault.key)
                yield fault

    def _accesses(self, trace: Sequence[AccessStep]) -> Iterator[Fault]:
        """Yield the self-grants, foreign writes and leaks of the last step, with any credential."""
        last = trace[-1]
        entry = last.call.entry
        grants = []
        exposures: Mapping[int, Exposure] = {}
        if last.after != last.before:
            grants = [grant for grant in self._gaps.grants if last.call.runs(grant.entry)]
            exposures = self._bypassed_writes.get(entry.name, {}) if entry else {}
        may_leak = self._gaps.may_leak and entry and last.response is not None
        is_stranger = bool(grants or exposures or may_leak) and self.knowledge.is_stranger(trace)
        for grant in grants:
            yield from self._self_grant(trace, grant, is_stranger, id(grant.slot[1]) in exposures)
        if exposures and is_stranger:
            yield from self._foreign_writes(trace, exposures)
        if may_leak and is_stranger:
            yield from self._leaks(trace)

    def _needs_secret(self, trace: Sequence[AccessStep], fault: Fault) -> bool:
        """Return whether the last call presents a secret without which the fault disappears."""
        *earlier, last = trace
        for call in self.knowledge.with_wrong_secrets(trace, fault.rows):
            forged = [*earlier, self._model.step(last.before, call)]
            if all(other.key != fault.key for other in self._accesses(forged)):
                return True
        return False

    def stores(self, step: AccessStep, secret: object) -> bool:
        """Return whether a step has put a value into a row that policies can hide."""
        added = step.after - step.before
        rows = (*self._model.rows(added, _slot_of(policy)) for policy in self._hiding)
        return any(_secrets(secret) & _secrets(self._facts[row].entry.value) for row in rows)

    # --- A call commits because a row is hidden ---------------------------------------------------

    def _hidden_rows(self, step: AccessStep) -> Iterator[Fault]:
        """Yield a fault for each slot whose hidden rows have let a step commit."""
        checks = [check for check in self._checks if step.call.runs(check.entry)]
        # The last check of a slot wins below, so an unscoped check is preferred to a scoped one.
        checks.sort(key=lambda check: is_scoped_query(self._program, check), reverse=True)
        for check in {id(check.read.slot): check for check in checks}.values():
            slot = check.read.slot
            denied_by = {(denial.slot, denial.policy) for denial in step.denials}
            policies = restricting(self._program, slot)
            policy = next(
                (
                    candidate
                    for candidate in policies
                    if (slot.name, candidate.node.name) in denied_by
                ),
                None,
            )
            if policy and (difference := self._if_revealed(step, check, policy)):
                sentence = (
                    f"`{step.call.handler}` succeeds for {_who(step.call)} because a row of"
                    f" `{slot.name}` is hidden: with that row, {difference}"
                )
                is_scoped = is_scoped_query(self._program, check)
                kind: FaultKind = SCOPED_QUERY if is_scoped else HIDDEN_ROW
                yield Fault(kind, policy, sentence, not self._has_accepted_rival(check))

    def _has_accepted_rival(self, check: AbsenceCheck) -> bool:
        """Return whether a check under `[per_user]` could explain what the hidden rows change."""
        return any(
            other.entry.root is check.entry.root and other.read.slot is check.read.slot
            for other in absence_checks(self._program)
            if is_accepted(self._program, other)
        )

    def _if_revealed(self, step: AccessStep, check: AbsenceCheck, policy: RowPolicy) -> str:
        """Describe what a step would do with one slot's rows visible, or return "" if harmless."""
        model = self._model
        if rights_of(self._program).is_anonymous(check.entry):
            revealed = model.variation(step, as_system=True)
            if revealed.effects - step.effects:
                return "it would commit changes that are now lost"
        else:
            # The other slots keep hiding their rows, so that only this one can be the cause.
            with model.revealing(_slot_of(policy)):
                revealed = model.variation(step)
        if revealed.error and revealed.error.kind in (FINAL, INTERNAL):
            return ""  # The repeated call could not be explored, which shows nothing.
        if any(denial.operation != READ for denial in revealed.denials):
            return ""  # It would try to change the row, which is no check.
        if revealed.is_rejected:
            return "it would be rejected"
        is_skipped = step.effects - revealed.effects and not is_scoped_query(self._program, check)
        return "it would not make these changes" if is_skipped else ""

    # --- A caller grants themselves access --------------------------------------------------------

    def _self_grant(
        self, trace: Sequence[AccessStep], grant: Grant, is_stranger: bool, is_bypassed: bool
    ) -> Iterator[Fault]:
        """Yield a fault if the last call writes `grant`'s slot, and its caller thereby gains rows.

        Rows that the caller has written do not count.
        """
        step = trace[-1]
        model = self._model
        policy = grant.policy
        written = model.rows(step.after ^ step.before, grant.slot)
        if not (written and (is_stranger or (grant.is_unprotected and grant.is_unconditional))):
            return
        # A new account is the caller's too.
        keys = (str(self._facts[row].key) for row in written if row in step.after)
        accounts = (
            key for key in keys if is_generated(key) and key not in model.world.keys(step.before)
        )
        own_rows = _own_rows(trace)
        access = None
        if is_bypassed:
            access = Access(grant.slot[1], next(self._writes(step, grant.slot)).operation)
        for caller in (step.call.caller, *map(model.user, accounts)):
            for operation in policy.operations:
                gained = model.denied(step.before, caller, _slot_of(policy), operation) & step.after
                if gained:  # The caller must now be allowed to read the row, too.
                    for needed in (operation, READ):
                        gained -= model.denied(step.after, caller, _slot_of(policy), needed)
                if gained := gained - own_rows:
                    protection = (
                        "which has no policy" if grant.is_unprotected else "and no policy stops it"
                    )
                    _, written_slot = grant.slot
                    sentence = (
                        f"`{step.call.handler}` lets {_who(step.call)} grant themselves the right"
                        f" to {operation} rows of `{policy.slot.name}`: it writes"
                        f" `{written_slot.name}`, {protection}"
                    )
                    is_open = is_stranger and grant.is_unprotected and grant.is_unconditional
                    yield Fault(SELF_GRANT, policy, sentence, is_open, access, (*gained, *written))
                    return

    # --- A caller changes the data of others ------------------------------------------------------

    def _foreign_writes(
        self, trace: Sequence[AccessStep], exposures: Mapping[int, Exposure]
    ) -> Iterator[Fault]:
        """Yield a fault for each row of another user that the last call writes under a bypass."""
        step = trace[-1]
        changed = {self._facts[row].table for row in step.before ^ step.after}
        slots = (slot for slot in self._protected.values() if changed & self._model.tables(slot))
        writes = [*self._writes(step, slot) for slot in slots]
        own = [write for write in writes if self._may(step, step.call.caller, write)]
        for write in writes:
            _, slot = write.slot
            exposure = exposures.get(id(slot))
            if exposure is None or write in own or write.row in _own_rows(trace) & step.before:
                continue
            if _is_side_effect(write, own) or self._manages_account(step, write):
                continue
            policies = restricting(self._program, slot, writes=True)
            policy = min(policies, key=lambda policy: write.operation not in policy.operations)
            if self._belongs_to_another(trace, write, exposure):
                sentence = (
                    f"`{step.call.handler}` lets {_who(step.call)} {write.operation} another user's"
                    f" row of `{slot.name}`, through `[bypass_policies]` on"
                    f" `{exposure.bypass.name}`"
                )
                access = Access(slot, write.operation)
                yield Fault(FOREIGN_WRITE, policy, sentence, access=access, rows=(write.row,))

    def _writes(self, step: AccessStep, slot: FoundSlot) -> Iterator[_Write]:
        """Yield the changes that a step makes to a slot."""
        old = {
            self._facts[row].key: row for row in self._model.rows(step.before - step.after, slot)
        }
        new = {
            self._facts[row].key: row for row in self._model.rows(step.after - step.before, slot)
        }
        for key, row in old.items():
            yield _Write(slot, "update" if key in new else "delete", row)
        yield from (_Write(slot, "insert", row) for key, row in new.items() if key not in old)

    def _may(self, step: AccessStep, caller: Identity, write: _Write) -> bool:
        """Return whether the policies let a caller make a write, or read the row that it adds."""
        verdicts = (self._allows(step, caller, write, name) for name in (READ, write.operation))
        return any(verdicts) if write.operation == "insert" else all(verdicts)

    def _allows(self, step: AccessStep, caller: Identity, write: _Write, operation: str) -> bool:
        state = step.after if write.operation == "insert" else step.before
        return write.row not in self._model.denied(state, caller, write.slot, operation)

    def _manages_account(self, step: AccessStep, write: _Write) -> bool:
        """Return whether a public route signs up, counts a login, or stores a token for a reset."""
        if write.operation == "delete" or (step.call.entry and step.call.entry.needs_user):
            return False
        added = (self._facts[row].table for row in step.after - step.before)
        draws_token = self._model.world.names in added
        is_login = any(step.call.runs(entry) for entry in self._gaps.logins)
        return write.operation == "insert" or draws_token or is_login

    def _belongs_to_another(
        self, trace: Sequence[AccessStep], write: _Write, exposure: Exposure
    ) -> bool:
        """Return whether another user has a right to a row, unlike to a counter of the system."""
        step = trace[-1]
        _, key, entry = self._facts[write.row]
        others = [earlier.call.caller for earlier in trace if earlier.call.caller.user]
        others += self._model.world.test_users.values()
        if write.operation != "insert":
            names = scalars_in([key_parts(key), entry.value])
            others += (self._model.user(name) for name in names if isinstance(name, str))
            return any(self._allows(step, other, write, READ) for other in others)
        # A helper that adds rows for others to read keeps a log, or notifies them.
        if exposure.bypass.root is not exposure.entry.root:
            return False
        return any(self._allows(step, other, write, READ) for other in others if not other.roles)

    # --- Protected data leaves --------------------------------------------------------------------

    def _leaks(self, trace: Sequence[AccessStep]) -> Iterator[Fault]:
        """Yield a fault for each hidden row whose data the last response reveals to its caller."""
        step = trace[-1]
        model = self._model
        caller = trace[-1].call.caller
        response = repr(step.response)
        given = rows_of_test(trace)
        if not (_secrets(response) or "{" in response or given):
            return
        own_rows = _own_rows(trace)
        hidden = dict[int, RowPolicy]()
        # A value that two calls have sent may have been published by the other one.
        sent = Counter(*_secrets(earlier.call.event.args) for earlier in trace)
        known: list[object] = [secret for secret, times in sent.items() if times > 1]
        known += (earlier.call.event.args for earlier in _own_steps(trace))
        for policy in self._hiding:
            denied = model.denied(step.before, caller, _slot_of(policy), READ)
            visible = set(model.rows(step.before, _slot_of(policy))) - denied - own_rows
            known += ((self._facts[row].key, self._facts[row].entry.value) for row in visible)
            hidden |= dict.fromkeys(sorted(denied - own_rows), policy)
        for row, policy in hidden.items():
            value = self._facts[row].entry.value
            secrets = _secrets(value) & _secrets(response) - _secrets(known)
            quotes = [repr(value)] if isinstance(value, dict) else []
            if row in given:  # The search cannot plant its values in a test's rows.
                quotes += self._private_strings(step, value, known)
            leaked = min(secrets, default="") or self._quoted(step, row, quotes)
            if not leaked:
                continue
            if channel := self._leak_channel(trace, value):
                sentence = (
                    f"`{step.call.handler}` shows {_who(step.call)} data from a hidden row of"
                    f" `{policy.slot.name}`, through {channel}"
                )
                access = Access(policy.slot, "read")
                yield Fault(LEAK, policy, sentence, True, access, (row,), leaked)

    def _private_strings(self, step: AccessStep, value: object, known: object) -> list[str]:
        """Return the strings of a row that are in the response, but neither ids nor `known`."""
        response = repr(step.response)
        fields = scalars_in([*value.values()] if isinstance(value, dict) else value)
        shown = [text for text in fields if isinstance(text, str) and text and text in response]
        public = repr([known, self._model.world.keys(step.before)]) if shown else ""
        return [text for text in shown if text not in public]

    def _quoted(self, step: AccessStep, row: int, quotes: Sequence[str]) -> str:
        """Return one of `quotes` that a response contains only because of their row, or ""."""
        shown = [quote for quote in quotes if quote in repr(step.response)]
        if not shown:
            return ""
        without = self._model.variation(step, without=[row])
        return next((quote for quote in shown if quote not in repr(without.response)), "")

    def _leak_channel(self, trace: Sequence[AccessStep], value: object) -> str:
        """Describe how the data of a hidden row has reached the last caller, or return ""."""
        last = trace[-1]
        for cell, slot in self._gaps.copies:
            for row in self._model.rows(last.before, (cell, slot)):
                stored = self._facts[row].key, self._facts[row].entry.value
                if _secrets(stored) & _secrets(value) & _secrets(last.response):
                    return f"`{slot.name}`, which no policy hides"
        calls = [step.call for step in reversed(_own_steps(trace))]
        bypasses = (
            bypass for call in calls for entry, bypass in self._gaps.bypasses if call.runs(entry)
        )
        return next((f"`[bypass_policies]` on `{bypass.name}`" for bypass in bypasses), "")


def _is_side_effect(write: _Write, permitted: Sequence[_Write]) -> bool:
    """Return whether a write accompanies a permitted one, like a log entry or a cascade."""
    if write.operation == "delete":
        return any(other.operation == "delete" for other in permitted)
    return bool(permitted)


def _is_unprivileged(trace: Sequence[AccessStep]) -> bool:
    """Return whether the last caller has neither a webhook's secret nor a special role."""
    last = trace[-1].call
    access = last.entry.info.access if last.entry else None
    calls = (step.call for step in _own_steps(trace))
    has_role = any(call.caller.roles and not call.has_login_roles for call in calls)
    return not (has_role or (access and access.signed))


def _own_steps(trace: Sequence[AccessStep]) -> list[AccessStep]:
    """Return the steps of the last caller. Anonymous calls may all be by different people."""
    user = trace[-1].call.caller.user
    return [step for step in trace if step.call.caller.user == user] if user else [trace[-1]]


def _own_rows(trace: Sequence[AccessStep]) -> set[int]:
    """Return the rows that the last caller has written."""
    return {row for step in _own_steps(trace) for row in step.after - step.before}


def _slot_of(policy: RowPolicy) -> FoundSlot:
    return policy.body.cell, policy.slot


def _who(call: Call) -> str:
    return "an anonymous caller" if call.caller.user is None else f"user {call.caller.user}"


def _secrets(value: object) -> set[str]:
    """Return the planted secrets that occur anywhere in a value."""
    return {secret.lower() for secret in _SECRET.findall(repr(value))}


def is_planted(text: str) -> bool:
    """Return whether `text` contains a value that the search has stored to recognize a leak."""
    return bool(_secrets(text))
