"""Decides who may start or cancel the run of a workflow, and which rights the run keeps."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, cast

from ..context.call_context import SYSTEM, CallerIdentity, JobAudience
from ..model.policy_spec import PROTECTED, ROW, AudienceSpec
from ..ops import refused
from ..txn.entity_state_machine import Machine
from ..txn.transaction import CURRENT
from ..values import Value, equal, text
from .job_owners import JobOwners
from .rights import current_caller, is_restricted
from .slot_policy import SlotPolicy


class RunOwner(NamedTuple):
    """Who has started a run, with their deciding `claims`. Its state ends with its row."""

    audience: JobAudience
    claims: Mapping[str, Value]
    has_state: bool

    def is_user(self, caller: CallerIdentity) -> bool:
        claims = caller.claims or {}
        is_alike = all(equal(claims.get(name), value) for name, value in self.claims.items())
        return caller.user is not None and caller.user == self.audience.user and is_alike

    def has_row(self, policy: SlotPolicy) -> bool:
        """Return whether the row that the run has started on still exists."""
        token, key = self.audience.token, self.audience.key
        return policy.lifetime.token(key) == token if token else self.has_state


class RunOwners:
    """The owners of the runs whose states a machine holds. Methods may raise `NotFetched`."""

    def __init__(self, owners: JobOwners, machine: Machine) -> None:
        self._owners, self._name = owners, machine.decl.name
        self._policy = cast("SlotPolicy | None", machine.policy)

    def lacks_row(self, run: Value) -> bool:
        """Return whether the caller needs the right to a row that nobody has stored."""
        if self._policy is None or not is_restricted(current_caller()):
            return False
        return self._policy.latest(self._policy.slot.stored_key(text(run))) is None

    def admit(self, run: Value) -> JobAudience:
        """Return the owner of a run that the caller starts. Raises SomaError with status 403."""
        if self._policy is None or not is_restricted(current_caller()):
            return self._owners.audience(AudienceSpec(PROTECTED))
        self._policy.check_transition(text(run))
        slot = self._policy.slot
        key = slot.visible_key(slot.stored_key(text(run)))
        return self._owners.audience(AudienceSpec(ROW, slot.table.name, key))

    def starter_claims(self) -> dict[str, Value]:
        """Return the deciding claims of the current user, even in a bypassing handler."""
        caller, cause = current_caller(), CURRENT.get().cause
        if not is_restricted(caller):
            caller = (cause and cause.origin) or SYSTEM
        return self._owners.deciding_claims(caller) if caller.user else {}

    def check_cancel(self, run: Value, owner: RunOwner | None) -> None:
        """Raise SomaError unless the caller may change the run's row, or else has started it.

        `owner` is None if no run with this id is under way.
        """
        caller, policy = current_caller(), self._policy
        if not is_restricted(caller):
            return
        if policy is None:
            is_allowed = owner is None or owner.audience.public or owner.is_user(caller)
        elif owner and not owner.has_row(policy):  # a later row under its key gives no right
            is_allowed = owner.is_user(caller)
        else:
            key = policy.slot.stored_key(text(run))
            is_allowed = policy.may_read(caller, key) and policy.may_change(key)
        if not is_allowed:
            raise refused(403, f"forbidden: the caller may not cancel this run of '{self._name}'")
