"""Recognizes, at the end of a trace, the three faults that a row policy cannot prevent.

    hidden row   a check such as "this name is free" passes because the policy hides the row
    self-grant   a caller writes the row that gives them access, such as a membership
    leak         a response contains data from a row that its caller may not read

A hidden row in a scoped query, such as a quota per user, may be intended. Self-grants and leaks are
judged for a *stranger*: a user without roles whom no other user has named. See design/verifier.md.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Literal, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity
from somart.core.errors import FINAL, INTERNAL

from ...frontend import nodes as n
from ...frontend.declarations.policies import READ
from ...frontend.program import Program
from ...resolve.access.absence_checks import AbsenceCheck
from ...resolve.access.defeated_checks import is_scoped_query
from ...resolve.access.policies import RowPolicy, policies_of, restricting
from ...resolve.access.policy_gaps import Grant, PolicyGaps
from ...resolve.access.rights import rights_of
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import FoundSlot
from .access_model import AccessModel, AccessStep, Call
from .program_state import scalars_in
from .trace_step import with_names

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
_CREDENTIAL = re.compile(r"(?i)token|secret|signature|api_?key|(?:^|invite_|access_)code$")


class Access(NamedTuple):
    """An operation on a protected slot."""

    slot: n.Slot
    operation: RowOperation


class Fault(NamedTuple):
    """What a call does despite `policy`. Unless it `is_violation`, it may be intended.

    `access` is what the caller has done although the policies deny it, if anything.
    """

    kind: FaultKind
    policy: RowPolicy
    sentence: str
    is_violation: bool = False
    access: Access | None = None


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
        grants = []
        if last.after != last.before:
            grants = [grant for grant in self._gaps.grants if _runs(last.call, grant.entry)]
        may_leak = self._gaps.may_leak and last.call.entry and last.response is not None
        is_stranger = bool(grants or may_leak) and self._is_stranger(trace)
        for grant in grants:
            yield from self._self_grant(trace, grant, is_stranger)
        if may_leak and is_stranger:
            yield from self._leaks(trace)

    def stores(self, step: AccessStep, secret: object) -> bool:
        """Return whether a step has put a value into a row that policies can hide."""
        added = step.after - step.before
        rows = (row for policy in self._hiding for row in self._model.rows(added, _slot_of(policy)))
        return any(_secrets(secret) & _secrets(self._facts[row].entry.value) for row in rows)

    # --- A call commits because a row is hidden ---------------------------------------------------

    def _hidden_rows(self, step: AccessStep) -> Iterator[Fault]:
        """Yield a fault for each slot whose hidden rows have let a step commit."""
        checks = [check for check in self._checks if _runs(step.call, check.entry)]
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
                yield Fault(
                    SCOPED_QUERY if is_scoped else HIDDEN_ROW, policy, sentence, not is_scoped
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
        self, trace: Sequence[AccessStep], grant: Grant, is_stranger: bool
    ) -> Iterator[Fault]:
        """Yield a fault if the last call writes `grant`'s slot, and its caller thereby gains rows.

        Rows that the caller has written, or for which the call presents a credential, do not count.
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
        for caller in (step.call.caller, *map(Identity, accounts)):
            for operation in policy.operations:
                gained = model.denied(step.before, caller, _slot_of(policy), operation) & step.after
                if gained:  # The caller must now be allowed to read the row, too.
                    for needed in (operation, READ):
                        gained -= model.denied(step.after, caller, _slot_of(policy), needed)
                if any(not self._has_credential(step, row, *written) for row in gained - own_rows):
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
                    yield Fault(SELF_GRANT, policy, sentence, is_open)
                    return

    # --- Protected data leaves --------------------------------------------------------------------

    def _leaks(self, trace: Sequence[AccessStep]) -> Iterator[Fault]:
        """Yield a fault for each hidden row whose data the last response reveals to its caller."""
        step = trace[-1]
        model = self._model
        caller = trace[-1].call.caller
        response = repr(step.response)
        if not (_secrets(response) or "{" in response):
            return
        own_rows = _own_rows(trace)
        hidden = dict[int, RowPolicy]()
        # A value that two calls have sent may have been published by the other one.
        sent = Counter(secret for earlier in trace for secret in _secrets(earlier.call.event.args))
        known: list[object] = [secret for secret, times in sent.items() if times > 1]
        known += (earlier.call.event.args for earlier in _own_steps(trace))
        for policy in self._hiding:
            denied = model.denied(step.before, caller, _slot_of(policy), READ)
            visible = set(model.rows(step.before, _slot_of(policy))) - denied - own_rows
            known += ((self._facts[row].key, self._facts[row].entry.value) for row in visible)
            hidden |= dict.fromkeys(sorted(denied - own_rows), policy)
        for row, policy in hidden.items():
            value = self._facts[row].entry.value
            is_leaked = _secrets(value) & _secrets(response) - _secrets(known)
            if not (is_leaked or self._is_quoted(step, row)) or self._has_credential(step, row):
                continue
            if channel := self._leak_channel(trace, value):
                sentence = (
                    f"`{step.call.handler}` shows {_who(step.call)} data from a hidden row of"
                    f" `{policy.slot.name}`, through {channel}"
                )
                yield Fault(LEAK, policy, sentence, access=Access(policy.slot, "read"))

    def _is_quoted(self, step: AccessStep, row: int) -> bool:
        """Return whether a response contains a whole record, and would not without its row."""
        value = self._facts[row].entry.value
        if not (isinstance(value, dict) and repr(value) in repr(step.response)):
            return False
        without = self._model.variation(step, without=[row])
        return repr(value) not in repr(without.response)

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
            bypass for call in calls for entry, bypass in self._gaps.bypasses if _runs(call, entry)
        )
        return next((f"`[bypass_policies]` on `{bypass.name}`" for bypass in bypasses), "")

    # --- What a caller can know -------------------------------------------------------------------

    def _is_stranger(self, trace: Sequence[AccessStep]) -> bool:
        """Return whether nobody else has named the last caller or shares one of their claims."""
        user, _, claims = trace[-1].call.caller
        names = set(scalars_in([user, *(claims or {}).values()]))
        may_sign_up = is_generated(user or "")
        for step in (earlier for earlier in trace if earlier.call.caller.user != user):
            other = step.call.caller
            if names & set(scalars_in([step.call.event.args, [*(other.claims or {}).values()]])):
                return False
            if user and self._mentions(step.after - step.before, user):
                # Only the call by which anyone can open this account may store its id.
                if (
                    not may_sign_up
                    or other is SYSTEM
                    or other.roles
                    or is_generated(other.user or "")
                ):
                    return False
                may_sign_up = False
        return not (user and self._mentions(trace[0].before, user))

    def _mentions(self, rows: Iterable[int], text: str) -> bool:
        """Return whether `text` occurs as a whole word in a key or value of `rows`."""
        stored = repr([(self._facts[row].key, self._facts[row].entry.value) for row in rows])
        return re.search(rf"\b{re.escape(text)}\b", stored) is not None

    def _has_credential(self, step: AccessStep, *rows: int) -> bool:
        """Return whether a call presents a password or a token, which may entitle its caller.

        A generated UUID counts as a token unless it occurs in `rows`, where it is just an id.
        """
        names = step.call.entry.info.given.params if step.call.entry else ()
        sent = (str(value) for value in scalars_in(step.call.event.args))
        is_login = any(_runs(step.call, entry) for entry in self._gaps.logins)
        has_credential_parameter = any(map(_CREDENTIAL.search, names))
        return (
            is_login
            or has_credential_parameter
            or any(is_generated(text) and not self._mentions(rows, text) for text in sent)
        )


def _is_unprivileged(trace: Sequence[AccessStep]) -> bool:
    """Return whether the last caller has needed neither a role nor a webhook's secret."""
    last = trace[-1].call
    access = last.entry.info.access if last.entry else None
    has_role = any(step.call.caller.roles for step in _own_steps(trace))
    return not (has_role or (access and access.signed))


def _own_steps(trace: Sequence[AccessStep]) -> list[AccessStep]:
    """Return the steps of the last caller. Anonymous calls may all be by different people."""
    user = trace[-1].call.caller.user
    return [step for step in trace if step.call.caller.user == user] if user else [trace[-1]]


def _own_rows(trace: Sequence[AccessStep]) -> set[int]:
    """Return the rows that the last caller has written."""
    return {row for step in _own_steps(trace) for row in step.after - step.before}


def _runs(call: Call, entry: Body) -> bool:
    """Return whether `call` is a call of the handler `entry`."""
    cell = call.entry.cell.soma_name if call.entry else entry.cell.name
    return (cell, call.handler) == (entry.cell.name, entry.name)


def _slot_of(policy: RowPolicy) -> FoundSlot:
    return policy.body.cell, policy.slot


def _who(call: Call) -> str:
    return "an anonymous caller" if call.caller.user is None else f"user {call.caller.user}"


def _secrets(value: object) -> set[str]:
    """Return the planted secrets that occur anywhere in a value."""
    return {secret.lower() for secret in _SECRET.findall(repr(value))}


def is_generated(text: str) -> bool:
    """Return whether `text` contains a result of `uuid`."""
    return with_names(text) != text
