"""Decides who may start or cancel the run of a workflow, and which rights the run keeps."""

from __future__ import annotations

from typing import cast

from ..context.call_context import JobAudience
from ..model.policy_spec import PROTECTED, ROW, AudienceSpec
from ..ops import refused
from ..txn.entity_state_machine import Machine
from ..values import Value, text
from .job_owners import JobOwners
from .rights import current_caller, is_restricted
from .slot_policy import SlotPolicy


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

    def check_cancel(self, run: Value, owner: JobAudience) -> None:
        """Raise SomaError unless the caller may change the run's row, or else has started it."""
        caller, policy = current_caller(), self._policy
        if not is_restricted(caller):
            return
        if policy is None:
            is_allowed = owner.public or owner.user in (None, caller.user)
        elif owner.token and policy.lifetime.token(owner.key) != owner.token:
            is_allowed = owner.user == caller.user  # a later row under its key gives no right
        else:
            key = policy.slot.stored_key(text(run))
            is_allowed = policy.may_read(caller, key) and policy.may_change(key)
        if not is_allowed:
            raise refused(403, f"forbidden: the caller may not cancel this run of '{self._name}'")
