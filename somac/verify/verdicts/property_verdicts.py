"""The verdict on each property, decided here for every output format (design/verifier.md).

A violation that the explorer has replayed always wins over a proof.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from ...analyses.rule_checks import CommitCheck, commit_check, is_checked
from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.program import Program, sections, stated_rules
from ...frontend.source import Span
from ...manifest import DATA_KEYS, REQUIRE_PROOF, Manifest
from ...properties.data_rules import (
    as_verified,
    manifest_line,
)
from ...resolve.access.policies import policies_of
from ...resolve.annotations.scale_settings import consistency_of
from ...resolve.data_flow.rule_reads import rule_reads
from ..model_checker.machines.waiting_states import LIVENESS
from ..model_checker.results.findings import (
    CHECKED,
    CONTINUE,
    ENFORCED,
    INCONCLUSIVE,
    PROVED,
    TIMED_OUT,
    UNCHECKED,
    VIOLATED,
    Finding,
    Status,
    VerdictKind,
)
from ..model_checker.results.report import PropertyVerdict, VerifyReport
from ..model_checker.selection import EVERYTHING, Selection
lazy from ..prover.results import Obstacle, Proof
lazy from ..search import ExplorationResult
lazy from ..search.model.findings import TracedFinding
lazy from .policy_verdicts import PolicyVerdicts

Remark = tuple[str, str]

_WEAK = ("eventual", "causal")
_OF_GOALS: dict[Status, VerdictKind] = {"pass": PROVED, "warning": INCONCLUSIVE, "fail": VIOLATED}
_BY_REJECTION = "holds by rejection: a transaction that would violate it is rolled back"
_BY_REQUESTS = "only requests can reach its check"
_ON_REQUEST = "`--thorough` or `--rule` tries to prove that no handler relies on the rejection"
_PROVER_BUG = "the prover accepted this property, which is a bug in Soma: please report it"


def continuation(program: Program, option: str, name: str) -> Remark:
    """Return the remark with the command that spends a larger budget on one property."""
    words = ["soma", "verify", program.source.path, "--thorough", option, name]
    return CONTINUE, shlex.join(words)


def _is_selected(finding: TracedFinding, selection: Selection) -> bool:
    if finding.prop:
        return finding.prop not in selection.skipped_rules
    return not (finding.trace and finding.trace[-1].cell in selection.skipped_cells)


def with_findings(
    report: VerifyReport,
    program: Program,
    manifest: Manifest,
    searched: ExplorationResult,
    proofs: Mapping[str, Proof],
    is_complete: bool,
    selection: Selection,
) -> VerifyReport:
    """Add the verdicts on what was searched: on all of it, or else only on stuck entities."""
    judge = _Judge(program, manifest, proofs, selection.excused)
    if searched.timed_out and TIMED_OUT not in report.advice:
        report = replace(report, advice=(*report.advice, TIMED_OUT))
    selected = (item for item in searched.findings if _is_selected(item, selection))
    findings = [judge.decide(item) for item in selected if is_complete or item.stuck]
    findings = [replace(x, is_requested=x.prop in selection.requested) for x in findings]
    if not selection.skipped_rules:  # The advice is about all rules of a cell.
        report = replace(report, advice=(*report.advice, *judge.weaker_levels(findings)))
    return with_blocked_entities(
        replace(
            report,
            findings=(*report.findings, *findings),
            unmarked=(*report.unmarked, *judge.unmarked(findings)),
            notes=(*report.notes, *(searched.notes if is_complete else ())),
        )
    )


def with_policies(
    report: VerifyReport, program: Program, manifest: Manifest, verdicts: PolicyVerdicts
) -> VerifyReport:
    """Add the verdicts on policies."""
    results, warnings, notes, _ = verdicts
    judge, findings = _Judge(program, manifest, {}), list(report.findings)
    for finding, proof in results:
        remarks = tuple(_hints(proof.obstacle) if proof.obstacle else _proof_remarks(proof))
        if proof.is_over_budget:
            remarks += (continuation(program, "--rule", proof.name),)
        finding = replace(finding, remarks=finding.remarks or remarks)
        # Self-granted access and leaks are outside what `[proved]` requires.
        findings.append(finding if proof.proved else judge.with_requirement(finding))
    return replace(report, findings=(*findings, *warnings), advice=(*report.advice, *notes))


def with_blocked_entities(report: VerifyReport) -> VerifyReport:
    """Make the liveness properties inconclusive that an entity blocked by its data undermines.

    A machine with a verdict about the running program has had a search of its own.
    """
    decided = {x.machine for x in report.temporal if not all(v.is_about_graph for v in x.verdicts)}
    findings = (x for x in report.findings if not (x.stuck and x.stuck[0] in decided))
    report = replace(report, findings=tuple(findings))

    def combined(machine: str, verdict: PropertyVerdict) -> PropertyVerdict:
        wanted = verdict.prop
        if wanted is None or wanted.kind not in LIVENESS or not verdict.passed:
            return verdict
        for finding in report.findings:
            stuck = finding.stuck
            if stuck and stuck[0] == machine and stuck[1] not in wanted.names:
                return verdict.on(wanted, finding.sentence)
        return verdict

    temporal = tuple(
        replace(result, verdicts=tuple(combined(result.machine, x) for x in result.verdicts))
        for result in report.temporal
    )
    return replace(report, temporal=temporal)


def without_verdicts(
    report: VerifyReport, program: Program, manifest: Manifest, selection: Selection = EVERYTHING
) -> VerifyReport:
    """Return the report with each data property inconclusive, for a program with `check` errors."""
    ruled = as_verified(program)
    machines = {m.name for cell in program.all_cells for m in sections(cell, n.Machine)}
    named = [
        (rule.name, rule.span)
        for _, rule in _rules(ruled)
        if rule.name not in selection.skipped_rules
    ]
    named += (
        (f'policy "{policy.node.name}"', policy.node.span)
        for policy in selection.policies_in(ruled)
    )
    findings = list(report.findings)
    judge = _Judge(ruled, manifest, {})
    keys = [key for key in sorted(DATA_KEYS - machines) if manifest.verify.get(key)]
    for name, location in (
        *named,
        *((k, manifest_line("verify", k, manifest.source)) for k in keys),
    ):
        sentence = f"not explored: `soma check` finds errors in {program.source.path}"
        finding = Finding(
            "warning", sentence, name, location, declared=location, verdict=INCONCLUSIVE
        )
        findings.append(judge.with_requirement(finding))
    return replace(report, findings=tuple(findings))


def _rules(program: Program) -> list[tuple[n.Cell, n.DataRule]]:
    return [(cell, rule) for cell in program.all_cells for rule in stated_rules(cell)]


class _Judge:
    """Combines the explorer's finding on a property with its proof and its annotations."""

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        proofs: Mapping[str, Proof],
        excused: Collection[str] = (),
    ) -> None:
        self._excused = excused
        self._program = program
        self._proofs = proofs
        self._rules = _rules(program)
        self._requires_proofs = manifest.verify.get(REQUIRE_PROOF) is True

    def decide(self, finding: TracedFinding) -> Finding:
        """Return a finding with its verdict, if it is about a property."""
        if not finding.prop:
            return finding
        if finding.kind == "possible":  # a witness is all that it needs
            return replace(finding, verdict=_OF_GOALS[finding.status])
        decided = self._verdict(finding, self._proofs.get(finding.prop))
        levels = set(map(consistency_of, self._cells(decided)))
        weakest = next((level for level in (*_WEAK, "strong") if level in levels), None)
        decided = replace(decided, consistency=weakest)
        remarks = (*decided.remarks, *self._consistency(decided))
        return self.with_requirement(replace(decided, remarks=remarks))

    def _verdict(self, finding: TracedFinding, proof: Proof | None) -> TracedFinding:
        if finding.is_malformed:
            return replace(finding, status="fail", verdict=INCONCLUSIVE)
        rule = self._rule(finding)
        unproved = self._without_proof(rule[1] if rule else None)
        if (
            finding.status == "fail" or finding.trace
        ):  # With a fault or a stub, calls are a warning.
            remarks = (("bug", _PROVER_BUG),) if proof and self._excludes_calls(proof) else ()
            verdict = VIOLATED if finding.status == "fail" else unproved
            return replace(finding, verdict=verdict, remarks=remarks)
        holding = replace(finding, status="pass", location=finding.declared, extent="")
        if proof and proof.vacuous:
            return replace(holding, status="warning", sentence=proof.vacuous, verdict=unproved)
        if proof and proof.proved:
            sentence = "holds for all data and any number of calls"
            holding = replace(holding, facts=proof.facts, remarks=tuple(_proof_remarks(proof)))
            return replace(holding, sentence=sentence, verdict=PROVED)
        is_enforced = rule is not None and rule[1].enforced
        if unproved == ENFORCED:
            finding = replace(holding, sentence=_BY_REJECTION)
        elif is_enforced and proof is None:
            finding = replace(holding, sentence=_BY_REQUESTS, extent=_BY_REQUESTS)
        return replace(finding, verdict=unproved, remarks=tuple(self._why_open(proof, is_enforced)))

    def _excludes_calls(self, proof: Proof) -> bool:
        """Return whether a proof also holds without the checks that the search leaves out."""
        plain = {rule.name for _, rule in self._rules if not rule.enforced}
        assumed = (self._proofs.get(name) for name in proof.rules if name in plain)
        return proof.proved and all(other and other.proved for other in assumed)

    def _without_proof(self, rule: n.DataRule | None) -> VerdictKind:
        """Return the verdict on a rule, or a property of entities, that is not decided."""
        if rule is None:
            return UNCHECKED
        if REFERENCES in rule.annotations:
            return ENFORCED
        return CHECKED if is_checked(self._program, rule) else UNCHECKED

    def _why_open(self, proof: Proof | None, is_enforced: bool) -> Iterator[Remark]:
        """Say why a property has no proof, and how to try harder."""
        if proof is None and is_enforced:
            yield "budget", _ON_REQUEST
        if proof and proof.obstacle:
            yield from _hints(proof.obstacle)
        if proof and proof.is_over_budget:
            yield continuation(self._program, "--rule", proof.name)

    def unmarked(self, findings: Sequence[Finding]) -> Iterator[str]:
        """Yield the names of the proved rules that have neither a cheap check nor `[proved]`."""
        for finding in (finding for finding in findings if finding.verdict == PROVED):
            rule = self._rule(finding)
            if rule is None or REFERENCES in rule[1].annotations or self._is_required(finding):
                continue
            if commit_check(self._program, rule[1]) is not CommitCheck.CHEAP:
                yield finding.prop

    def _is_required(self, finding: Finding) -> bool:
        rule = self._rule(finding)
        policies = (policy.node for policy in policies_of(self._program))
        node = rule[1] if rule else next((x for x in policies if x.span == finding.declared), None)
        is_marked = node is not None and "proved" in node.annotations
        return self._requires_proofs or (is_marked and finding.prop not in self._excused)

    def with_requirement(self, finding: Finding) -> Finding:
        """Make a property fail that lacks the proof that the user requires."""
        if finding.verdict == PROVED or not self._is_required(finding):
            return finding
        finding = replace(finding, remarks=(*finding.remarks, ("proof", "required")))
        if finding.verdict == VIOLATED:
            return finding
        sentence = f"a proof is required, but there is none; {finding.sentence}"
        return replace(finding, status="fail", sentence=sentence, extent="")

    def _rule(self, finding: Finding) -> tuple[n.Cell, n.DataRule] | None:
        wanted = finding.prop, finding.declared
        return next(
            (entry for entry in self._rules if (entry[1].name, entry[1].span) == wanted), None
        )

    # --- Consistency levels -----------------------------------------------------------------------

    def _cells(self, finding: Finding) -> list[n.Cell]:
        """Return the cells whose data a property reads."""
        rule = self._rule(finding)
        if rule is None:
            return [cell for cell in self._program.all_cells if sections(cell, n.Machine)]
        return [read.cell for read in rule_reads(self._program, *rule).reads]

    def _consistency(self, finding: TracedFinding) -> Iterator[Remark]:
        """Say whether a property survives the weakest level of the replicated cells it reads."""
        level = finding.consistency
        if level is None or finding.is_malformed:
            return
        declared = f"`consistency: {level}`"
        if any(step.node for step in finding.trace):
            fix = "; `strong` prevents this" if level in _WEAK else ""
            yield "replicas", f"does not survive {declared}: the calls run on two nodes{fix}"
        elif finding.verdict in (PROVED, ENFORCED) or finding.extent == _BY_REQUESTS:
            is_free = level == "strong" and self._is_confluent(finding)
            also = ", and would survive `eventual`" if is_free else ""
            yield "replicas", f"survives {declared}{also}"
        elif level not in _WEAK or finding.trace or finding.verdict == VIOLATED:
            yield "replicas", f"with {declared}, the verdict is the same as on one node"
        else:
            yield "replicas", f"there is no proof that it survives {declared}"

    def _is_confluent(self, finding: Finding) -> bool:
        proof = self._proofs.get(finding.prop)
        return finding.verdict == PROVED and proof is not None and proof.confluent is True

    def weaker_levels(self, findings: Sequence[Finding]) -> Iterator[str]:
        """Yield a note for each `strong` cell whose properties all survive concurrent writers."""
        safety = [finding for finding in findings if finding.prop and finding.kind != "possible"]
        readers: dict[int, list[Finding]] = {}
        for finding in safety:
            for cell in self._cells(finding):
                readers.setdefault(id(cell), []).append(finding)
        for cell in self._program.all_cells:
            own = readers.get(id(cell), [])
            if consistency_of(cell) == "strong" and own and all(map(self._is_confluent, own)):
                yield (
                    f"the rules of {cell.name} would also survive `consistency: causal` or"
                    " `eventual`, under which updates and transitions can be lost"
                )


def _proof_remarks(proof: Proof) -> Iterator[Remark]:
    used = (*proof.lemmas, *(f'rule "{name}"' for name in proof.rules))
    if used:
        yield "lemmas", "; ".join(used)
    if proof.assumptions:
        yield "assumptions", "; ".join(proof.assumptions)


def _line(span: Span | None) -> str:
    return f" ({span.source.path}:{span.line})" if span else ""


def _hints(obstacle: Obstacle) -> Iterator[Remark]:
    """Say why there is no proof."""
    hint = f"no proof, because {obstacle.message}{_line(obstacle.span)}"
    if note := obstacle.note:
        hint += f"; if it cannot, note that the prover approximates {note.what}{_line(note.span)}"
    yield "hint", hint
    if obstacle.is_cut_short:
        yield (
            "budget",
            "the prover stopped early; `[proved]` gives it a larger budget, and `--deep` no limit",
        )
