"""Decides to whom a job belongs, and who may see or cancel it (design/serving.md)."""

from __future__ import annotations

from collections.abc import Mapping

from ..context.call_context import CallerIdentity, JobAudience
from ..model.policy_spec import CALLER, PUBLIC, ROW, UNPROTECTED, AudienceSpec
from ..txn.job_outbox import Job
from ..values import Value
from .denials import REJECTED, DenialLog
from .rights import current_caller, current_user, is_restricted
from .slot_policy import SlotPolicy


class JobOwners:
    """The owners of jobs, given the policies by table. Methods may raise `NotFetched`."""

    def __init__(self, policies: Mapping[str, SlotPolicy], log: DenialLog) -> None:
        self._policies, self._log = policies, log

    def audience(self, spec: AudienceSpec, is_unique: bool = False) -> JobAudience:
        """Return the audience of a job that the running call enqueues."""
        user, key = current_user(), None
        if spec.kind == ROW or is_unique:
            key = self._visible_key(spec)
        elif spec.table:  # only `cancel` needs the row, and reads it then
            key = self._policies[spec.table].key_of(spec.value)
        if spec.kind == ROW and key is not None:
            policy = self._policies[spec.table]
            kept = policy.rights_to(key) if is_restricted(current_caller()) else []
            return JobAudience(
                user, False, spec.table, key, policy.lifetime.ensure_token(key), kept
            )
        if spec.kind == ROW:  # an error would tell a hidden row from a missing one
            problem = f"a job names a missing or hidden row of {spec.table}, so its caller owns it"
            self._log.explain(REJECTED, self, lambda: problem)
        if spec.kind in (ROW, CALLER):
            return JobAudience(user, kept=[])
        is_public = spec.kind == PUBLIC or user == "" or (user is None and spec.kind == UNPROTECTED)
        return JobAudience(user, is_public, "" if key is None else spec.table, key or "", kept=[])

    def _visible_key(self, spec: AudienceSpec) -> str | None:
        key = self._policies[spec.table].key_of(spec.value) if spec.table else None
        is_visible = key is not None and self._policies[spec.table].may_read(current_caller(), key)
        return key if is_visible else None

    def _named(self, owner: JobAudience) -> SlotPolicy | None:
        """Return the policies of the row that a job has named, if that row still exists."""
        policy = self._policies.get(owner.table) if owner.token else None
        return policy if policy and policy.lifetime.token(owner.key) == owner.token else None

    def deciding_claims(self, caller: CallerIdentity) -> dict[str, Value]:
        """Return the claims of a caller that policies read. They tell users of one name apart."""
        names = {name for policy in self._policies.values() for name in policy.claims}
        return {name: (caller.claims or {}).get(name) for name in sorted(names)}

    def may_see(self, caller: CallerIdentity, owner: JobAudience) -> bool:
        """Return whether a caller may see the result and the progress of a job."""
        if owner.public or not is_restricted(caller):
            return True
        if (policy := self._named(owner)) is not None:
            return policy.may_read(caller, owner.key)
        return owner.user == (caller.user or "")

    def shares_row(self, owner: JobAudience) -> bool:
        """Return whether a job without a named audience is about a row that the caller reads."""
        policy = None if owner.token else self._policies.get(owner.table)
        return policy is not None and policy.may_read(current_caller(), owner.key)

    def may_cancel(self, about: AudienceSpec, job: Job) -> bool:
        """Return whether the caller has enqueued a job, or may change the row that it is about."""
        caller, owner = current_caller(), job.owner
        if not is_restricted(caller) or (owner.public if owner else not about.table):
            return True
        if owner and owner.user == (caller.user or ""):
            return self.may_see(caller, owner)
        if owner and job.audience:
            is_reader = self.may_see(caller, owner) or self.shares_row(owner)
            return is_reader and self._policies[owner.table].may_change(owner.key)
        key = self._visible_key(about)  # version 0.3 has recorded no row
        return key is not None and self._policies[about.table].may_change(key)
