"""Verifies only the policies of a program, in this process and without a budget for proofs."""

from somac.explore import SearchBudget
from somac.prove.budget import WorkBudget
from somac.reports.policy_verdicts import judged_policies
from somac.schedule.options import RunOptions
from somac.schedule.policy_verification import PolicyVerification
from somac.schedule.progress import Progress


def policy_verdicts(program, manifest, budget=None, **judging):
    work = PolicyVerification(program, manifest, budget or SearchBudget(), RunOptions(), Progress())
    work.begin()
    return judged_policies(program, work.policies, work.evidence(WorkBudget()), **judging)
