"""Recognizes, at the end of a trace, the three faults that a policy cannot stop.

See design/verifier.md.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from somart.core.context.call_context import SYSTEM, Identity
from somart.core.errors import FINAL, INTERNAL

from ..frontend.policies import READ
from ..frontend.program import Program
from ..resolve.absence_checks import AbsenceCheck
from ..resolve.bodies import Body
from ..resolve.defeated_checks import is_scoped_query
from ..resolve.name_resolution import FoundSlot
from ..resolve.policies import RowPolicy, policies_of, restricting
from ..resolve.policy_gaps import Grant, PolicyGaps
from ..resolve.rights import rights_of
from .access_model import AccessModel, Call, Step
from .program_state import ModelWorld, scalars_in
from .trace_step import with_names

HIDDEN_ROW, SCOPED_QUERY, SELF_GRANT, LEAK = "hidden row", "scoped query", "self-grant", "leak"
SECRET_TEXT, SECRET_NUMBERS = "secret", (7919, 487, 83)
"""The values that the search stores in protected rows, to recognize them elsewhere."""

_SECRET = re.compile(rf"(?i){SECRET_TEXT}\d+|\b(?:{'|'.join(map(str, SECRET_NUMBERS))})\b")
_CREDENTIAL = re.compile(r"(?i)token|secret|signature|api_?key|(?:^|invite_|access_)code$")


class Fault(NamedTuple):
    """What a call does despite `policy`. Unless it `is_violation`, it may be intended."""

    kind: str
    policy: RowPolicy
    sentence: str
    is_violation: bool = False


class FaultDetector:
    """Tests traces for the absence `checks` that are not proved safe, and for the other `gaps`."""

    def __init__(
        self, program: Program, model: AccessModel, checks: Sequence[AbsenceCheck], gaps: PolicyGaps
    ) -> None:
        self._program, self._model, self._facts = program, model, model.world.facts
        self._checks, self._gaps = checks, gaps
        hiding = (x for x in policies_of(program) if x in restricting(program, x.slot))
        self._hiding = list({id(policy.slot): policy for policy in reversed([*hiding])}.values())

    @property
    def settings(self) -> object:
        """The checks and gaps by name, with all that the detector asks about them."""
        program, (grants, bypasses, copies, logins) = self._program, self._gaps

        def name(body: Body) -> tuple[str, str]:
            return body.cell.name, body.name

        rights = rights_of(program)
        return (
            [(name(x.entry), x.read.slot.name, is_scoped_query(program, x)) for x in self._checks],
            [rights.is_anonymous(check.entry) for check in self._checks],
            [(name(x.entry), x.slot[1].name, x.policy.node.name) for x in grants],
            [(x.is_unprotected, x.is_unconditional) for x in grants],
            [(name(entry), name(bypass)) for entry, bypass in bypasses],
            [(cell.name, slot.name) for cell, slot in copies],
            [name(entry) for entry in logins],
        )

    def faults(self, trace: Sequence[Step]) -> Iterator[Fault]:
        last = trace[-1]
        if last.call.caller is SYSTEM:
            return
        if last.denials and not last.is_rejected:
            yield from self._hidden_rows(last)
        if _is_unprivileged(trace):
            has_written = last.after != last.before
            grants = [x for x in self._gaps.grants if has_written and _runs(last.call, x.entry)]
            may_leak = self._gaps.may_leak and last.call.entry and last.response is not None
            is_stranger = bool(grants or may_leak) and self._is_stranger(trace)
            for grant in grants:
                yield from self._self_grant(trace, grant, is_stranger)
            yield from self._leaks(trace) if may_leak and is_stranger else ()

    def stores(self, step: Step, secret: object) -> bool:
        """Return whether a step has put a value into a row that policies can hide."""
        added = step.after - step.before
        rows = (x for policy in self._hiding for x in self._model.rows(added, _slot_of(policy)))
        return any(_secrets(secret) & _secrets(self._facts[row].entry.value) for row in rows)

    # --- A call commits because a row is hidden ---------------------------------------------------

    def _hidden_rows(self, step: Step) -> Iterator[Fault]:
        checks = [check for check in self._checks if _runs(step.call, check.entry)]
        checks.sort(key=lambda check: is_scoped_query(self._program, check), reverse=True)
        for check in {id(check.read.slot): check for check in checks}.values():
            slot, names = check.read.slot, {(x.slot, x.policy) for x in step.denials}
            policies = restricting(self._program, slot)
            policy = next((x for x in policies if (slot.name, x.node.name) in names), None)
            if policy and (difference := self._if_revealed(step, check, policy)):
                sentence = (
                    f"`{step.call.handler}` succeeds for {_who(step.call)} because a row of"
                    f" `{slot.name}` is hidden: with that row, {difference}"
                )
                is_scoped = is_scoped_query(self._program, check)
                yield Fault(
                    SCOPED_QUERY if is_scoped else HIDDEN_ROW, policy, sentence, not is_scoped
                )

    def _if_revealed(self, step: Step, check: AbsenceCheck, policy: RowPolicy) -> str:
        """Describe the harmful difference that the hidden rows of one slot make, or return ""."""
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
            return ""
        if any(denial.operation != READ for denial in revealed.denials):
            return ""  # It would try to change the row, which is no check.
        if revealed.is_rejected:
            return "it would be rejected"
        is_skipped = step.effects - revealed.effects and not is_scoped_query(self._program, check)
        return "it would not make these changes" if is_skipped else ""

    # --- A caller grants themselves access --------------------------------------------------------

    def _self_grant(
        self, trace: Sequence[Step], grant: Grant, is_stranger: bool
    ) -> Iterator[Fault]:
        step, model, policy = trace[-1], self._model, grant.policy
        written = model.rows(step.after ^ step.before, grant.slot)
        if not (written and (is_stranger or (grant.is_unprotected and grant.is_unconditional))):
            return
        # A new account is the caller's too.
        keys = (str(self._facts[row].key) for row in written if row in step.after)
        accounts = (x for x in keys if is_generated(x) and x not in model.world.keys(step.before))
        own = _own_rows(trace)
        for caller in (step.call.caller, *map(Identity, accounts)):
            for operation in policy.operations:
                gained = model.denied(step.before, caller, _slot_of(policy), operation) & step.after
                for needed in (operation, READ) if gained else ():
                    gained -= model.denied(step.after, caller, _slot_of(policy), needed)
                if any(not self._has_credential(step, row, *written) for row in gained - own):
                    how = (
                        "which has no policy" if grant.is_unprotected else "and no policy stops it"
                    )
                    sentence = (
                        f"`{step.call.handler}` lets {_who(step.call)} grant themselves the right"
                        f" to {operation} rows of `{policy.slot.name}`: it writes"
                        f" `{grant.slot[1].name}`, {how}"
                    )
                    is_open = is_stranger and grant.is_unprotected and grant.is_unconditional
                    yield Fault(SELF_GRANT, policy, sentence, is_open)
                    return

    # --- Protected data leaves --------------------------------------------------------------------

    def _leaks(self, trace: Sequence[Step]) -> Iterator[Fault]:
        step, model, caller = trace[-1], self._model, trace[-1].call.caller
        response = repr(step.response)
        if not (_secrets(response) or "{" in response):  # `response_clues` has all such tests.
            return
        own, hidden = _own_rows(trace), dict[int, RowPolicy]()
        # A value that two calls have sent may have been published by the other one.
        sent = Counter(secret for one in trace for secret in _secrets(one.call.event.args))
        known: list[object] = [secret for secret, times in sent.items() if times > 1]
        known += (one.call.event.args for one in _own_steps(trace))
        for policy in self._hiding:
            denied = model.denied(step.before, caller, _slot_of(policy), READ)
            visible = set(model.rows(step.before, _slot_of(policy))) - denied - own
            known += ((self._facts[row].key, self._facts[row].entry.value) for row in visible)
            hidden |= dict.fromkeys(sorted(denied - own), policy)
        for row, policy in hidden.items():
            value = self._facts[row].entry.value
            is_leaked = _secrets(value) & _secrets(response) - _secrets(known)
            if not (is_leaked or self._is_quoted(step, row)) or self._has_credential(step, row):
                continue
            if way := self._way(trace, value):
                sentence = (
                    f"`{step.call.handler}` shows {_who(step.call)} data from a hidden row of"
                    f" `{policy.slot.name}`, through {way}"
                )
                yield Fault(LEAK, policy, sentence)

    def _is_quoted(self, step: Step, row: int) -> bool:
        """Return whether a response contains a whole record, and would not without its row."""
        value = self._facts[row].entry.value
        if not (isinstance(value, dict) and repr(value) in repr(step.response)):
            return False
        without = self._model.variation(step, without=[row])
        return repr(value) not in repr(without.response)

    def _way(self, trace: Sequence[Step], value: object) -> str:
        """Describe how the data of a hidden row has reached the last caller, or return ""."""
        last = trace[-1]
        for slot in self._gaps.copies:
            for row in self._model.rows(last.before, slot):
                stored = self._facts[row][1], self._facts[row].entry.value
                if _secrets(stored) & _secrets(value) & _secrets(last.response):
                    return f"`{slot[1].name}`, which no policy hides"
        calls = [step.call for step in reversed(_own_steps(trace))]
        ways = (bypass for x in calls for entry, bypass in self._gaps.bypasses if _runs(x, entry))
        return next((f"`[bypass_policies]` on `{bypass.name}`" for bypass in ways), "")

    # --- What a caller can know -------------------------------------------------------------------

    def _is_stranger(self, trace: Sequence[Step]) -> bool:
        """Return whether nobody else has named the last caller or shares one of their claims."""
        user, _, claims = trace[-1].call.caller
        names = set(scalars_in([user, *(claims or {}).values()]))
        is_unborn = is_generated(user or "")
        for step in (one for one in trace if one.call.caller.user != user):
            other = step.call.caller
            if names & set(scalars_in([step.call.event.args, [*(other.claims or {}).values()]])):
                return False
            if user and self._mentions(step.after - step.before, user):
                # Only the call by which anyone can open this account may store its id.
                if (
                    not is_unborn
                    or other is SYSTEM
                    or other.roles
                    or is_generated(other.user or "")
                ):
                    return False
                is_unborn = False
        return not (user and self._mentions(trace[0].before, user))

    def _mentions(self, rows: Iterable[int], text: str) -> bool:
        stored = repr([(self._facts[row].key, self._facts[row].entry.value) for row in rows])
        return re.search(rf"\b{re.escape(text)}\b", stored) is not None

    def _has_credential(self, step: Step, *rows: int) -> bool:
        """Return whether a call presents a password or a random token, unlike the ids of `rows`."""
        names = step.call.entry.info.given.params if step.call.entry else ()
        sent = (str(value) for value in scalars_in(step.call.event.args))
        is_checked = any(_runs(step.call, entry) for entry in self._gaps.logins)
        is_named = any(map(_CREDENTIAL.search, names))
        return (
            is_checked
            or is_named
            or any(is_generated(x) and not self._mentions(rows, x) for x in sent)
        )


def response_clues(step: Step, world: ModelWorld) -> object:
    """Return all that the search and the detector can tell from the response of a step."""
    response = repr(step.response)
    rows = (world.facts[row].entry.value for row in step.before if "{" in response)
    quoted = sorted(filter(response.__contains__, (repr(x) for x in rows if isinstance(x, dict))))
    is_empty, secrets = step.response is None, sorted(_secrets(response))
    return step.is_rejected, is_empty, "{" in response, secrets, quoted


def _is_unprivileged(trace: Sequence[Step]) -> bool:
    """Return whether the last caller has needed neither a role nor a webhook's secret."""
    last = trace[-1].call
    access = last.entry and last.entry.info.access
    has_role = any(x.call.caller.roles for x in _own_steps(trace))
    return not (has_role or (access and access.signed))


def _own_steps(trace: Sequence[Step]) -> list[Step]:
    """Return the steps of the last caller. Anonymous calls may all be by different people."""
    user = trace[-1].call.caller.user
    return [step for step in trace if step.call.caller.user == user] if user else [trace[-1]]


def _own_rows(trace: Sequence[Step]) -> set[int]:
    return {row for step in _own_steps(trace) for row in step.after - step.before}


def _runs(call: Call, entry: Body) -> bool:
    cell = call.entry.cell.soma_name if call.entry else entry.cell.name
    return (cell, call.handler) == (entry.cell.name, entry.name)


def _slot_of(policy: RowPolicy) -> FoundSlot:
    return policy.body.cell, policy.slot


def _who(call: Call) -> str:
    return "an anonymous caller" if call.caller.user is None else f"user {call.caller.user}"


def _secrets(value: object) -> set[str]:
    return {secret.lower() for secret in _SECRET.findall(repr(value))}


def is_generated(text: str) -> bool:
    """Return whether `text` contains a result of `uuid`."""
    return with_names(text) != text
