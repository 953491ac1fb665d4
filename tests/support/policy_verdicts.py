"""Verifies only the policies of a program, in this process and without a budget for proofs."""

from somac.verify.prover.budget import WorkBudget
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.policy_verification import PolicyVerification
from somac.verify.scheduler.progress import Progress
from somac.verify.search import SearchBudget
from somac.verify.verdicts.policy_verdicts import judged_policies


def policy_verdicts(program, manifest, budget=None, **judging):
    work = PolicyVerification(program, manifest, budget or SearchBudget(), RunOptions(), Progress())
    work.begin(WorkBudget())
    return judged_policies(program, work.policies, work.evidence(WorkBudget()), **judging)
