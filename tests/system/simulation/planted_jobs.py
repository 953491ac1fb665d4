"""Bugs to inject into job execution."""

import secrets
from typing import Any

from somart.cluster.job_ownership import ClusterJobOwnership
from somart.core.jobs import running_job
from somart.core.jobs.runner_lease import RunnerMonitor
from tests.system.simulation.bug_injection import Patch, mutant
from tests.system.simulation.workloads import CAMPAIGNS

PAYMENTS = CAMPAIGNS["payments"].changes


@mutant("payments strong_payments", **PAYMENTS)
def asks_with_another_key(patch: Patch) -> None:
    """The other side cannot know a repetition."""
    patch.setattr(running_job, "job_id_of", lambda key: secrets.token_hex(4))


@mutant("strong_payments", first=12, **PAYMENTS)
def tells_what_has_been_told(patch: Patch) -> None:
    """Two nodes may tell the program what has come of one call."""

    def settle(self: Any, job: Any) -> bool:
        plain(self, job)
        return True

    plain = running_job.RunningJob._settle
    patch.setattr(running_job.RunningJob, "_settle", settle)
    patch.setattr(running_job.RunningJob, "interrupt", lambda self: None)
    patch.setattr(running_job.RunningJob, "cancel", lambda self: None)


@mutant("payments", first=4, **{**PAYMENTS, "faults": ("depart", "crash")})
def nobody_minds_the_calls_of_others(patch: Patch) -> None:
    """The jobs of a node that has left permanently are forgotten."""
    patch.setattr(ClusterJobOwnership, "owns_job", lambda self, owner, node, _: node == self.me)


@mutant("strong_payments", **{**PAYMENTS, "faults": ("crash",)})
def attempts_of_crashed_nodes_stay(patch: Patch) -> None:
    """A job that was running at a crash is never claimed again."""
    patch.setattr(RunnerMonitor, "due_steps", lambda self: ())
