"""The verdict on each row policy, which is about what it cannot stop (design/verifier.md)."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from somart.core.model.program_spec import SourceMap

from ...frontend import nodes as n
from ...frontend.declarations.identity_handlers import (
    IDENTITY_KINDS,
    identity_handlers,
    identity_kind,
)
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.program import Program
from ...frontend.source import Span
from ...resolve.access.absence_checks import AbsenceCheck
from ...resolve.access.defeated_checks import is_scoped_query
from ...resolve.access.policies import PER_USER, RowPolicy, bypasses, policies_of, restricting
from ...resolve.access.policy_gaps import PolicyGaps, bypassing_routes
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ..model_checker.results.finding_messages import LISTED
from ..model_checker.results.findings import ENFORCED, TIMED_OUT, VIOLATED, Finding, VerdictKind
from ..prover.results import Proof
from ..search.access_search import AccessResults, PolicyCounterexample
from ..search.counterexamples.counterexample_report import FindingFormatter
from ..search.model.access_faults import (
    FOREIGN_WRITE,
    HIDDEN_ROW,
    LEAK,
    SCOPED_QUERY,
    SELF_GRANT,
    RowOperation,
)
from ..search.model.access_model import Call
from ..search.model.trace_step import with_names

_NOT_COVERED = (
    "not verified: whether a policy says what you mean, and what constraints, ids, logs and timing"
    " reveal"
)
_FOR_PROOFS = "`--thorough` tries to prove that they do not, and `[proved]` on a policy requires it"
_RECORD = "if this is intended, record it with `soma access --write`"
_FIXES = {
    HIDDEN_ROW: "let this caller read the row, or read it under `[bypass_policies]`",
    SCOPED_QUERY: "the query sees only the caller's rows; if it should see all, move it to a helper"
    " with `[bypass_policies]`, or use `unique` or an enforced rule; for a quota per user, add"
    f" `[{PER_USER}]` to the handler",
    SELF_GRANT: "say who may write that slot in a policy, such as"
    ' `policy "admins" for row in SLOT { contains(caller.roles, "admin") }`',
}
_ACCESS_FIXES = {
    LEAK: "protect the copy, narrow the bypass, or allow it in a read policy",
    FOREIGN_WRITE: "remove the bypass, or check the caller's right to the row",
    SELF_GRANT: "remove the bypass, or require an invitation",
}


class ShownAccess(NamedTuple):
    """An access that the policies deny, and the `calls` by which a stranger makes it anyway."""

    route: Body
    slot: n.Slot
    operation: RowOperation
    is_anonymous: bool
    calls: tuple[str, ...]


IsIntended = Callable[[ShownAccess], bool]
RoutesAround = Callable[[RowPolicy], Sequence[str]]


class PolicyVerdicts(NamedTuple):
    """The finding and the proof of each policy, and the warnings that concern no verdict.

    `shown` includes the accesses that are intended.
    """

    results: list[tuple[Finding, Proof]]
    warnings: list[Finding]
    notes: list[str]
    shown: list[ShownAccess]


class CheckGroup(NamedTuple):
    """Checks of one entry and slot, and their proof. A comparison is about the whole call."""

    checks: list[AbsenceCheck]
    proof: Proof
    is_comparison: bool = False

    @property
    def first(self) -> AbsenceCheck:
        return self.checks[0]


class PolicyEvidence(NamedTuple):
    """The results of the prover and of the `search`, which may have `timed_out`.

    The prover has `left_out` some of the slots that hide rows.
    """

    groups: list[CheckGroup]
    scoped: list[AbsenceCheck]
    gaps: PolicyGaps
    search: AccessResults
    timed_out: bool
    left_out: Sequence[n.Slot] = ()

    def is_left_out(self, policy: RowPolicy) -> bool:
        return any(slot is policy.slot for slot in self.left_out)


def judged_policies(
    program: Program,
    policies: Sequence[RowPolicy],
    evidence: PolicyEvidence,
    is_intended: IsIntended = lambda _: False,
    routes_around: RoutesAround | None = None,
) -> PolicyVerdicts:
    """Return the verdicts on some policies.

    An access that `is_intended` is no fault. `routes_around` names the routes that get around a
    policy, for which the call graph is the default.
    """
    routes_around = routes_around or partial(bypassing_routes, program)
    shown: dict[object, ShownAccess] = {}
    examples = []
    for example in evidence.search.examples:
        if access := _shown_access(program, example):
            key = id(access.route), id(access.slot), access.operation, access.is_anonymous
            shown.setdefault(key, access)
        if not (access and is_intended(access)):
            examples.append(example)
    verdicts = PolicyVerdicts([], [], list(_bypass_notes(program)), list(shown.values()))
    for policy in policies:
        (finding, *others), proof = _judged(program, policy, evidence, examples)
        verdicts.results.append((_with_routes(finding, routes_around(policy)), proof))
        verdicts.warnings.extend([other for other in others if other not in verdicts.warnings])
    verdicts.warnings.extend(_unreached_warnings(policies, evidence.search.unreached))
    findings = [finding for finding, _ in verdicts.results]
    verdicts.notes.extend((*_proof_notes(program, policies, findings, evidence), _NOT_COVERED))
    if evidence.timed_out:
        verdicts.notes.append(TIMED_OUT)
    return verdicts


def _judged(
    program: Program,
    policy: RowPolicy,
    evidence: PolicyEvidence,
    examples: Sequence[PolicyCounterexample],
) -> tuple[list[Finding], Proof]:
    """Return the finding on a policy and its further warnings, with the proof for `[proved]`."""
    groups, scoped, gaps = evidence.groups, evidence.scoped, evidence.gaps
    own = [x for x in groups if policy in restricting(program, x.first.read.slot)]
    statement = _proved_statement(program, policy, [group.proof for group in own])
    # Without calls that show a fault, an open query gets a warning and does not fail `[proved]`.
    open_queries = [x for x in own if not x.proof.proved and is_scoped_query(program, x.first)]
    failing = {x.calls[-1].handler for x in examples if x.fault.is_violation and not x.fault.leaked}
    excused = [group for group in open_queries if group.first.entry.name not in failing]
    own = [group for group in own if not any(group is query for query in excused)]
    trusted = list(_trusted(program, policy, gaps, scoped))
    proof = _joined(policy, [group.proof for group in own], trusted)
    warnings = _query_findings(program, [group.first for group in open_queries], examples)
    if evidence.is_left_out(policy):  # Without an attempt, an open check means nothing.
        own, statement, proof = [], "", _joined(policy, [], trusted)
        warnings = [warning for warning in warnings if warning.calls]
    plain = _finding(policy, proof)
    if tenant_path(policy.slot) is not None:
        # The queries of a tenant are meant to see only its rows, so without calls nothing is amiss.
        hints = [("hint", f"no proof, because {x.sentence}") for x in warnings if not x.calls]
        plain = replace(plain, remarks=tuple(hints[:1]))
        warnings = [warning for warning in warnings if warning.calls]
    finding, *others = _findings(program, plain, policy, examples, warnings)
    required = _joined(policy, [group.proof for group in own if not group.is_comparison], trusted)
    if proof.obstacle and required.proved and finding.verdict == ENFORCED:
        # A comparison also fails for a harmless fallback, which `[proved]` has always accepted.
        line = f" ({_line_of(proof.obstacle.span)})" if proof.obstacle.span else ""
        hint = "hint", f"no proof, because {proof.obstacle.message}{line}"
        finding = replace(finding, remarks=finding.remarks or (hint,))
        proof = required
    return [replace(finding, proved=statement), *others], proof


def _proved_statement(program: Program, policy: RowPolicy, proofs: Sequence[Proof]) -> str:
    """Return what the solver has decided about the rows that a policy hides, or ""."""
    if policy in restricting(program, policy.slot) and all(proof.proved for proof in proofs):
        return f"hidden rows of `{policy.slot.name}` switch off no check"
    return ""


def _with_routes(finding: Finding, routes: Sequence[str]) -> Finding:
    """Return the finding on a policy with the routes that get around it."""
    finding = replace(finding, bypassed_by=tuple(routes))
    if not routes or finding.status != "pass":
        return finding
    extent = f"except in {_listed(routes, 'and')}"
    return replace(finding, sentence=f"{finding.sentence}, {extent}", extent=extent)


def _listed(names: Sequence[str], conjunction: str) -> str:
    """Return the first few names, and the number of the others."""
    words = [f"`{name}`" for name in names[:LISTED]]
    if others := names[LISTED:]:
        words.append(f"{len(others)} more")
    *first, last = words
    return f"{', '.join(first)} {conjunction} {last}" if first else last


def _unreached_warnings(
    policies: Sequence[RowPolicy], unreached: Sequence[n.Slot]
) -> Iterator[Finding]:
    """Yield one warning for all slots of `policies` that the search has left empty."""
    slots = [slot for slot in unreached if any(policy.slot is slot for policy in policies)]
    if slots:
        names = _listed([slot.name for slot in slots], "or")
        sentence = (
            f"the search for leaks never stored a row of {names}, so it could find none there;"
            " add a test that stores one, from which the search continues"
        )
        yield Finding("warning", sentence, location=slots[0].span, counted=False)


def _trusted(
    program: Program, policy: RowPolicy, gaps: PolicyGaps, scoped: Sequence[AbsenceCheck]
) -> Iterator[str]:
    """Yield what the proof of a policy takes to be intended."""
    for grant in gaps.grants:
        if grant.policy is policy:
            yield f"`{grant.entry.name}` may decide who is in `{grant.slot[1].name}`"
    for check in scoped:
        if policy in restricting(program, check.read.slot):
            for body in check.per_user:
                yield f"`{body.name}` is meant to check only the caller's rows"


def _joined(policy: RowPolicy, proofs: Sequence[Proof], trusted: Sequence[str]) -> Proof:
    """Return the proof of a policy from those of the checks on its slot."""
    return Proof(
        "policy",
        policy.node.name,
        next((proof.obstacle for proof in proofs if proof.obstacle), None),
        tuple(dict.fromkeys(*proof.lemmas for proof in proofs)),
        tuple(dict.fromkeys(*proof.rules for proof in proofs)),
        tuple(dict.fromkeys((*(*proof.assumptions for proof in proofs), *trusted))),
    )


def _finding(policy: RowPolicy, proof: Proof) -> Finding:
    name, span = f'policy "{policy.node.name}"', policy.node.span
    sentence = "nodes enforce it"
    finding = Finding("pass", sentence, name, span, kind="policy", declared=span, verdict=ENFORCED)
    if proof.obstacle is None:
        return finding
    # No edit is known that would give a proof, so its lack is a note and no warning.
    sentence += "; it may switch off a check, but no such call was found"
    return replace(finding, sentence=sentence, location=proof.obstacle.span or span)


def _findings(
    program: Program,
    plain: Finding,
    policy: RowPolicy,
    examples: Sequence[PolicyCounterexample],
    queries: Sequence[Finding],
) -> list[Finding]:
    """Return the finding on a policy, which has its worst fault, and then the other faults."""
    by_kind: dict[str, list[PolicyCounterexample]] = {}
    for example in examples:
        if example.fault.policy is policy and example.fault.kind != SCOPED_QUERY:
            by_kind.setdefault(example.fault.kind, []).append(example)
    if not (by_kind or queries):
        return [plain]
    findings = (*(_shown(program, some) for some in by_kind.values()), *queries)
    worst, *others = sorted(findings, key=lambda finding: finding.status != "fail")
    verdict: VerdictKind = VIOLATED if worst.status == "fail" else ENFORCED
    worst = replace(worst, prop=plain.prop, kind=plain.kind, declared=plain.declared)
    return [replace(worst, verdict=verdict), *others]


def _query_findings(
    program: Program, checks: Sequence[AbsenceCheck], examples: Sequence[PolicyCounterexample]
) -> list[Finding]:
    """Return a finding for the condition of each check, which is a failure if calls show it."""
    warnings: dict[int, Finding] = {}
    for check in checks:
        name, slot, span = check.entry.name, check.read.slot, check.condition.span
        shown = [
            example
            for example in examples
            if example.fault.kind == SCOPED_QUERY and example.fault.policy.slot is slot
            if example.calls[-1].handler == name
        ]
        if check.only_guards_items and not shown:
            continue
        # Calls do not tell which of several conditions has let them pass.
        rivals = (other for other in checks if other is not check)
        if shown and not any(other.entry.root is check.entry.root for other in rivals):
            warning = _shown(program, shown[:1])
        else:
            sentence = f"a check may pass only because a policy hides rows of `{slot.name}`"
            fix = "fix", _FIXES[SCOPED_QUERY]
            warning = Finding("warning", sentence, counted=False, remarks=(fix,))
            if shown:
                sentence += f"; these calls pass such a check in `{name}`"
                warning = replace(_shown(program, shown[:1]), sentence=sentence)
        earlier = warnings.get(id(check.condition))
        if earlier is None or (warning.calls and not earlier.calls):
            sentence = f"{warning.sentence} ({_line_of(span)})"
            warnings[id(check.condition)] = replace(warning, sentence=sentence, location=span)
    return list(warnings.values())


def _line_of(span: Span) -> str:
    return f"{span.source.path}:{span.line}"


def _shown(program: Program, examples: Sequence[PolicyCounterexample]) -> Finding:
    """Return the finding for the first of some counterexamples of one kind."""
    calls, fault = examples[0]
    sentence = fault.sentence
    _, *others = dict.fromkeys(example.calls[-1].handler for example in examples)
    if others:
        sentence += f"; also in {', '.join(f'`{name}`' for name in others)}"
    body = _body_of(program, calls[-1])
    fix = f"{_ACCESS_FIXES[fault.kind]}; {_RECORD}" if fault.access else _FIXES[fault.kind]
    return Finding(
        "fail" if fault.is_violation else "warning",
        with_names(sentence),
        location=body.handler.span if body and body.handler else fault.policy.node.span,
        calls=tuple(_command(program, call, call is calls[0]) for call in calls),
        counted=fault.is_violation or any(example.fault.access for example in examples),
        remarks=(("fix", fix),),
    )


def _shown_access(program: Program, example: PolicyCounterexample) -> ShownAccess | None:
    """Return the access that a counterexample demonstrates, or None if it shows another fault."""
    calls, fault = example
    route = _body_of(program, calls[-1])
    if fault.access is None or route is None:
        return None
    commands = tuple(_command(program, call, call is calls[0]) for call in calls)
    return ShownAccess(route, *fault.access, calls[-1].caller.user is None, commands)


def _body_of(program: Program, call: Call) -> Body | None:
    named = [body for body in call_graph(program).bodies if body.name == call.handler]
    return min(named, key=lambda body: body.cell.name != call.event.cell, default=None)


def _command(program: Program, call: Call, is_first: bool) -> str:
    """Return the shell line of a step, with the options that state its caller."""
    user, roles, claims = call.caller
    event = replace(call.event, user=user or "", roles=tuple(roles), claims=claims)
    [line] = FindingFormatter(program, SourceMap(), lambda _: []).lines([event], is_first)
    is_anonymous = user is None and call.entry and call.entry.info.runs_as == "caller"
    return line.replace(" run ", " run --anonymous ", 1) if is_anonymous else line


def _proof_notes(
    program: Program,
    policies: Sequence[RowPolicy],
    findings: Sequence[Finding],
    evidence: PolicyEvidence,
) -> Iterator[str]:
    """Yield notes on the slots of `policies` that have a proof, lack it, or have no attempt."""
    if evidence.left_out:
        rows = f"hidden rows of {_listed([slot.name for slot in evidence.left_out], 'and')}"
        yield f"only searched: whether {rows} switch off a check; {_FOR_PROOFS}"
    unproved = {
        policy.slot.name: None
        for policy, finding in zip(policies, findings, strict=True)
        if finding.status == "pass" and not (finding.proved or evidence.is_left_out(policy))
        if policy in restricting(program, policy.slot)
    }
    if unproved:
        rows = f"hidden rows of {_listed(list(unproved), 'and')}"
        yield f"{rows} may switch off a check, but no such call was found; `--full` has the lines"
    proved = {
        id(policy.slot): policy.slot.name
        for policy, finding in zip(policies, findings, strict=True)
        if finding.proved
    }
    if not proved:
        return
    hiding = (policy.slot for policy in policies_of(program) if restricting(program, policy.slot))
    rows = "hidden rows"
    if any(id(slot) not in proved for slot in hiding):
        rows += f" of {_listed(list(proved.values()), 'and')}"
    yield f"proved for all data and callers: {rows} switch off no check"


def _bypass_notes(program: Program) -> Iterator[str]:
    exempt = [
        f"{one.cell.name}.{one.name} ({one.handler.span.source.path}:{one.handler.span.line})"
        for one in call_graph(program).bodies
        if one.handler and bypasses(one) and one.handler.span not in program.generated_spans
        if not identity_kind(program, one.handler)
    ]
    yield f"handlers with `[bypass_policies]`: {', '.join(exempt) or 'none'}"
    if early := identity_handlers(program, *IDENTITY_KINDS):
        names = ", ".join(f"{cell.name}.{handler.name}" for cell, handler in early)
        yield f"handlers that identify the caller, and therefore run without policies: {names}"
