"""Decides who may start, continue or cancel the run of a workflow, and which rights it keeps."""

from collections.abc import Mapping
from typing import NamedTuple, cast

from ..context.call_context import CallerIdentity, JobAudience
from ..model.policy_spec import PROTECTED, ROW, AudienceSpec
from ..ops import rejected
from ..txn.machines.entity_state_machine import Machine
from ..txn.transaction import CURRENT
from ..values import Value, text
from .job_owners import JobOwners
from .rights import current_caller, is_restricted
from .slot_policy import SlotPolicy

_EXCLUDED = "excluded"
"""Among the kept rights of a run: its user could not read its row when it was cancelled."""


class RunOwner(NamedTuple):
    """Who has started a run, with their `claims`. Its state ends with its row."""

    audience: JobAudience
    claims: Mapping[str, Value]
    has_state: bool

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

    def has_lost_row(self, owner: RunOwner) -> bool:
        """Return whether a run's row was deleted, even if another now has its key."""
        return self._policy is not None and not owner.has_row(self._policy)

    def has_lost_access(self, run: Value, user: CallerIdentity, owner: RunOwner) -> bool:
        """Return whether a run's row is hidden from its user, or was until its deletion."""
        if self._policy is None:
            return False
        if self.has_lost_row(owner):
            return _EXCLUDED in owner.audience.kept
        return self._policy.excludes(user, self._policy.slot.stored_key(text(run)))

    def as_excluded(self, owner: RunOwner) -> JobAudience:
        """Return an audience by which lost access outlasts the deletion of the run's row."""
        return owner.audience._replace(kept=[*dict.fromkeys([_EXCLUDED, *owner.audience.kept])])

    def admit_heir(self, run: Value, owner: RunOwner) -> JobAudience:
        """Return the caller as the new owner of a run. Raises SomaError with status 403."""
        if not self.has_lost_row(owner):
            return self.admit(run)
        heir, former = self._owners.current_user(), owner.audience
        return heir._replace(table=former.table, key=former.key, token=former.token)

    def starter_claims(self) -> dict[str, Value]:
        """Return the claims of the user for whom a bypassing handler runs, if it is one."""
        cause = CURRENT.get().cause
        origin = None if is_restricted(current_caller()) else cause and cause.origin
        return dict(origin.claims or {}) if origin and origin.user else {}

    def _is_user(self, caller: CallerIdentity, owner: RunOwner) -> bool:
        """Compare the claims that the policies read now, which may be more than at the start."""
        is_alike = self._owners.claims.of(caller.claims) == self._owners.claims.of(owner.claims)
        return caller.user is not None and caller.user == owner.audience.user and is_alike

    def check_cancel(self, run: Value, owner: RunOwner | None) -> None:
        """Raise SomaError unless the caller may change the run's row, or else has started it.

        `owner` is None if no run with this id is under way.
        """
        caller, policy = current_caller(), self._policy
        if not is_restricted(caller):
            return
        if policy is None:
            is_allowed = owner is None or owner.audience.public or self._is_user(caller, owner)
        elif owner and not owner.has_row(policy):  # a later row under its key gives no right
            is_allowed = self._is_user(caller, owner)
        else:
            key = policy.slot.stored_key(text(run))
            is_allowed = policy.may_read(caller, key) and policy.may_change(key)
        if not is_allowed:
            raise rejected(403, f"forbidden: the caller may not cancel this run of '{self._name}'")
