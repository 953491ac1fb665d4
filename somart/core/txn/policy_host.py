"""What cells need of an app's row policies, which `somart/core/policies` implements."""

from typing import Protocol

from ..model.policy_spec import AudienceSpec
from ..values import Value
from .outbox.job_outbox import Job


class PolicyHost(Protocol):
    """The audiences of the running call's jobs and events. Methods may raise `NotFetched`."""

    def owned(self, job: Job, audience: AudienceSpec, tenant: str | None = None) -> Job | None:
        """Return a new job with its caller and owner, or None if its `unique` key is taken.

        With the key of a `tenant`, that is its caller. Raises SomaError if a user asks for this.
        """

    def job_status(self, key: str) -> Value:
        """Return the status of the latest job with a key that the caller may see."""

    def may_cancel(self, about: AudienceSpec, job: Job) -> bool:
        """Return whether the caller may cancel a job."""

    def listeners(self, *audiences: AudienceSpec) -> str:
        """Return the `Event.rows` for the clients that are in all audiences."""

    def followers(self, rows: str) -> str:
        """Return the `Event.rows` of a progress event, given its `listeners`."""

    def count_step(self) -> None:
        """Raise SomaError if a policy's condition is running, and has taken too many steps."""
