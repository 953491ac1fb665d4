"""Decides to whom a job belongs, and who may see or cancel it (design/serving.md)."""

from collections.abc import Mapping

from ..context.call_context import CallerIdentity, JobAudience, tenant_of
from ..model.policy_spec import CALLER, PUBLIC, ROW, UNPROTECTED, AudienceSpec
from ..txn.outbox.job_outbox import Job
from ..txn.transaction import CURRENT
from .claim_digests import ClaimDigests, are_alike
from .denials import REJECTED, DenialLog
from .rights import ANONYMOUS, current_caller, is_restricted
from .slot_policy import SlotPolicy


def have_same_user(first: JobAudience, second: JobAudience) -> bool:
    """Return whether two audiences name one user, with the same claims that policies read."""
    return first.user == second.user and are_alike(first.claims, second.claims)


class JobOwners:
    """The owners of jobs, given the policies by table. Methods may raise `NotFetched`."""

    def __init__(
        self, policies: Mapping[str, SlotPolicy], claims: ClaimDigests, log: DenialLog
    ) -> None:
        self._policies, self.claims, self._log = policies, claims, log

    def user_of(self, caller: CallerIdentity) -> JobAudience:
        """Return the audience that consists of a caller."""
        if (tenant := tenant_of(caller)) is not None:
            return JobAudience(tenant.encode(), kept=[])
        claims = self.claims.of(caller.claims) if caller.user else ""
        return JobAudience(caller.user or "").keeping([], claims)

    def current_user(self) -> JobAudience:
        """Return the audience of the running call's user, even if the call bypasses policies."""
        if is_restricted(caller := current_caller()):
            return self.user_of(caller)
        cause = CURRENT.get().cause
        if cause is not None and cause.audience is not None:
            return JobAudience(cause.audience.user).keeping([], cause.audience.claims)
        origin = (cause and cause.origin) or ANONYMOUS
        return self.user_of(origin) if origin.user else JobAudience(kept=[])

    def audience(self, spec: AudienceSpec, is_unique: bool = False) -> JobAudience:
        """Return the audience of a job that the running call enqueues."""
        own, key = self.current_user(), None
        if spec.kind == ROW or is_unique:
            key = self._visible_key(spec)
        elif spec.table:  # only `cancel` needs the row, and reads it then
            key = self._policies[spec.table].key_of(spec.value)
        if spec.kind == ROW and key is not None:
            policy = self._policies[spec.table]
            kept = policy.rights_to(key) if is_restricted(current_caller()) else []
            token = policy.lifetime.ensure_token(key)
            return own._replace(table=spec.table, key=key, token=token).keeping(kept)
        if spec.kind == ROW:  # an error would tell a hidden row from a missing one
            problem = f"a job names a missing or hidden row of {spec.table}, so its caller owns it"
            self._log.explain(REJECTED, self, lambda: problem)
        if spec.kind in (ROW, CALLER):
            return own
        user, table = own.user, "" if key is None else spec.table
        is_public = spec.kind == PUBLIC or user == "" or (user is None and spec.kind == UNPROTECTED)
        return own._replace(public=is_public, table=table, key=key or "")

    def _visible_key(self, spec: AudienceSpec) -> str | None:
        key = self._policies[spec.table].key_of(spec.value) if spec.table else None
        is_visible = key is not None and self._policies[spec.table].may_read(current_caller(), key)
        return key if is_visible else None

    def _named(self, owner: JobAudience) -> SlotPolicy | None:
        """Return the policies of the row that a job has named, if that row still exists."""
        policy = self._policies.get(owner.table) if owner.token else None
        return policy if policy and policy.lifetime.token(owner.key) == owner.token else None

    def is_user(self, caller: CallerIdentity, owner: JobAudience) -> bool:
        """Return whether a job was enqueued for a caller."""
        return have_same_user(self.user_of(caller), owner)

    def may_see(self, caller: CallerIdentity, owner: JobAudience) -> bool:
        """Return whether a caller may see the result and the progress of a job."""
        if owner.public or not is_restricted(caller):
            return True
        if (policy := self._named(owner)) is not None:
            return policy.may_read(caller, owner.key)
        return self.is_user(caller, owner)

    def shares_row(self, owner: JobAudience) -> bool:
        """Return whether a job without a named audience is about a row that the caller reads."""
        policy = None if owner.token else self._policies.get(owner.table)
        return policy is not None and policy.may_read(current_caller(), owner.key)

    def may_cancel(self, about: AudienceSpec, job: Job) -> bool:
        """Return whether the caller has enqueued a job, or may change the row that it is about."""
        caller, owner = current_caller(), job.owner
        if not is_restricted(caller) or (owner.public if owner else not about.table):
            return True
        if owner and self.is_user(caller, owner):
            return self.may_see(caller, owner)
        if owner and job.audience:
            is_reader = self.may_see(caller, owner) or self.shares_row(owner)
            return is_reader and self._policies[owner.table].may_change(owner.key)
        key = self._visible_key(about)  # version 0.3 has recorded no row
        return key is not None and self._policies[about.table].may_change(key)
