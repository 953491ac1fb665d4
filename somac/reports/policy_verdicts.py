"""The verdict on each row policy, and the list of handlers with more rights.

See design/verifier.md.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from somart.model.program_spec import SourceMap

from ..explore import SearchBudget
from ..explore.access_model import Call
from ..explore.access_search import AccessResults, Counterexample, find_attempts
from ..explore.counterexample_report import FindingFormatter
from ..explore.trace_step import with_names
from ..frontend.program import Program
from ..manifest import Manifest
from ..prove.access import AccessProver
from ..prove.results import Obstacle, Proof
from ..resolve.callgraph import call_graph
from ..resolve.policies import RowPolicy, bypasses, policies_of
from ..verify.findings import ENFORCED, PROVED, VIOLATED, Finding

DEEP_SECONDS = 30.0
"""The most nominal time that `--deep` spends on policies."""
_NOT_COVERED = (
    "policy proofs do not cover: code that runs as the system (`[bypass_policies]`, timers, start"
    " hooks, migrations, operators), which error a rejected call gets, the texts of runtime errors,"
    " `unique` and other constraints, ids, logs, timing, and where data goes after a permitted read"
)


class PolicyVerdicts(NamedTuple):
    """The finding and the proof of each policy. An `obstacle` invalidates the proofs of rules."""

    results: list[tuple[Finding, Proof]]
    notes: list[str]
    obstacle: Obstacle | None


def policy_verdicts(
    program: Program, manifest: Manifest, budget: SearchBudget | None = None
) -> PolicyVerdicts:
    """Prove what is cheap to prove, search for attempts, and try harder to prove the rest."""
    policies, prover = policies_of(program), AccessProver(program, manifest)
    proofs, budget = prover.prove(range(len(policies)), False), budget or SearchBudget()
    suspects = [at for at, one in proofs.items() if not one.proved]
    found, idle = AccessResults({}, [])
    if suspects or budget.thorough:
        budget = replace(budget, seconds=min(budget.seconds, DEEP_SECONDS))
        found, idle = find_attempts(program, manifest, suspects, budget)
    faulty = {one.calls[-1].handler for some in found.values() for one in some}
    blocked = {at: one.obstacle.handler for at, one in proofs.items() if one.obstacle}
    proofs |= prover.prove(
        [x for x in suspects if x not in found and blocked[x] not in faulty], True
    )
    obstacle = None if all(one.proved for one in proofs.values()) else prover.hidden_writes()
    results = []
    for at, proof in proofs.items():
        if obstacle is not None and (proof.lemmas or proof.rules):
            proof = Proof(proof.kind, proof.name, obstacle)
        finding = _finding(policies[at], proof, idle)
        results.append((_violated(program, finding, found[at]) if at in found else finding, proof))
    return PolicyVerdicts(results, list(_notes(program)), obstacle)


def _finding(policy: RowPolicy, proof: Proof, idle: Sequence[str]) -> Finding:
    name, span = f'policy "{policy.node.name}"', policy.node.span
    sentence = "no handler attempts a forbidden access, for all data and callers"
    found = Finding("pass", sentence, name, span, kind="policy", declared=span, verdict=PROVED)
    if proof.proved:
        return found
    sentence = "nodes enforce this policy, but a forbidden attempt was neither excluded nor found"
    if idle:
        names = ", ".join(f"`{name}`" for name in idle)
        sentence += f"; the search starts without data, and no call of {names} changed any"
    return replace(found, status="warning", sentence=sentence, verdict=ENFORCED, counted=False)


def _violated(program: Program, finding: Finding, examples: Sequence[Counterexample]) -> Finding:
    (calls, denial, consequence), *others = examples
    last = calls[-1]
    who = "an anonymous caller" if last.caller.user is None else f"user {last.caller.user}"
    what = "use an entity that has no row"
    if denial is not None:
        verb = "use a hidden" if denial.operation == "read" else f"{denial.operation} a"
        what = f"{verb} row of `{denial.slot}`"
    sentence = f"`{last.handler}` lets {who} attempt to {what}: without policies, {consequence}"
    if others:
        sentence += f"; also in {', '.join(f'`{one.calls[-1].handler}`' for one in others)}"
    named = [one for one in call_graph(program).bodies if one.name == last.handler]
    body = min(named, key=lambda one: one.cell.name != last.event.cell, default=None)
    return replace(
        finding,
        status="fail",
        sentence=with_names(sentence),
        location=body.handler.span if body and body.handler else finding.location,
        calls=tuple(_command(program, one) for one in calls),
        verdict=VIOLATED,
        counted=True,
    )


def _command(program: Program, call: Call) -> str:
    """Return the shell line of a step, with the options that state its caller."""
    user, roles, claims = call.caller
    event = replace(call.event, user=user or "", roles=tuple(roles), claims=claims)
    [line] = FindingFormatter(program, SourceMap(), lambda _: []).lines([event])
    is_anonymous = user is None and call.entry and call.entry.info.runs_as == "caller"
    return f"{line}  # `run` is the system: send this without a login" if is_anonymous else line


def _notes(program: Program) -> Iterator[str]:
    exempt = [
        f"{one.cell.name}.{one.name} ({one.handler.span.source.path}:{one.handler.span.line})"
        for one in call_graph(program).bodies
        if one.handler and bypasses(one)
    ]
    yield f"handlers with `[bypass_policies]`: {', '.join(exempt) or 'none'}"
    yield _NOT_COVERED
