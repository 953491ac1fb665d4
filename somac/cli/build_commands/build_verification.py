"""What `soma build` verifies: the state machines, and the proofs that take the place of a check.

Searching for counterexamples takes minutes, so it is left to `soma verify` and `--verify`.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from somart.core.protocols.capabilities import delivers

from ...frontend import nodes as n
from ...frontend.diagnostics import Severity
from ...frontend.program import Program
from ...manifest import REQUIRE_PROOF, Manifest
from ...properties.data_rules import as_verified, has_properties
from ...resolve.access.policies import policies_of
from ...resolve.code.python_modules import python_calls
from ...verify.model_checker import verify
from ...verify.model_checker.logic.model_cache import ModelCache
from ...verify.model_checker.machines.waiting_states import LIVENESS
from ...verify.model_checker.results.findings import TIMED_OUT, VIOLATED
from ...verify.model_checker.results.json_report import summary
from ...verify.model_checker.results.report import PropertyVerdict, VerifyReport
from ...verify.model_checker.selection import is_needed_by_build, required_selection
from ...verify.scheduler.liveness_verdicts import with_liveness
from ...verify.scheduler.options import RunOptions
from ...verify.scheduler.order import with_verdicts
from ..base.terminal import print_error, print_stderr
from ..pipeline.certificate_cache import cached_verdicts, store_verdicts
from ..pipeline.compile_pipeline import CompilationUnit
from ..pipeline.result_cache import model_cache

Summary = dict[str, Any]


def verification_of(unit: CompilationUnit, everything: bool) -> Summary:
    """Return the certificate's summary, which is marked `partial` if it omits anything.

    An earlier `soma verify` changes it only by a failure, so that sound builds are reproducible.
    """
    program, manifest, path = unit.program, unit.manifest, str(unit.path)
    everything = everything or manifest.verify.get(REQUIRE_PROOF) is True
    if (known := cached_verdicts(path, program, manifest)) is not None:
        # A proof can drop a check, and the packages that Python handlers use are not tracked.
        is_current = not any(True for _ in python_calls(program))
        # Whether a build needs a proof that `soma verify` has missed is decided below.
        lacks_only_proofs = _unproved(known) and not any(_violations(known))
        has_failed = not known["passed"] and (everything or not lacks_only_proofs)
        if has_failed or (everything and is_current):
            return known
    with model_cache(path) as cache:
        report = verify([program], manifest, delivers, cache)
        if not any(d.severity is Severity.ERROR for d in report.diagnostics):
            if not everything:
                return _required_only(unit, report, cache)
            options = RunOptions(cache=cache, decides_liveness=True)
            report = with_verdicts(report, program, manifest, options)
    complete = summary(report)
    if TIMED_OUT not in report.advice:
        store_verdicts(path, program, manifest, complete)
    return complete


def _required_only(
    unit: CompilationUnit, report: VerifyReport, cache: ModelCache | None
) -> Summary:
    program, manifest = unit.program, unit.manifest
    if not report.passed:
        report = with_liveness(report, program, manifest, cache)
    is_partial = has_properties(program, manifest) or bool(policies_of(program))
    is_partial = is_partial or any(map(_needs_search, report.verdicts))
    temporal = tuple(
        replace(machine, verdicts=tuple(x for x in machine.verdicts if not _needs_search(x)))
        for machine in report.temporal
    )
    report = replace(report, temporal=temporal)
    parts = (*cell.sections for cell in program.all_cells)
    if any(isinstance(x, n.DataRule | n.Policy) and is_needed_by_build(program, x) for x in parts):
        report = _with_required_proofs(report, program, manifest, cache)
    return summary(report) | ({"partial": True} if is_partial else {})


def _with_required_proofs(
    report: VerifyReport, program: Program, manifest: Manifest, cache: ModelCache | None
) -> VerifyReport:
    options = RunOptions(cache=cache, is_short=True, trusts_proofs=True)
    ruled = as_verified(program)
    selection = required_selection(ruled, manifest)
    required = with_verdicts(report, program, manifest, options._replace(selection=selection))
    # The search for the other rules of a cell reaches further states, which suggest lemmas.
    wider = required_selection(ruled, manifest, beside=_unproved(summary(required)))
    if wider == selection or any(finding.verdict == VIOLATED for finding in required.findings):
        return required
    return with_verdicts(report, program, manifest, options._replace(selection=wider))


def _needs_search(verdict: PropertyVerdict) -> bool:
    return verdict.passed and verdict.prop is not None and verdict.prop.kind in LIVENESS


def _unproved(verified: Summary) -> list[str]:
    return [rule["demand"] for rule in verified.get("rules", ()) if "proof" in rule]


def report_verification(verified: Summary) -> bool:
    """Print each known failure, and return whether the build must stop."""
    violations = list(dict.fromkeys(_violations(verified)))
    undecided = list(dict.fromkeys(_undecided(verified)))
    unproved = _unproved(verified)
    if not (verified["passed"] or violations or undecided or unproved):
        violations.append("a check of a state machine fails")
    for failure in undecided:
        print_stderr(f"warning: {failure}; run `soma verify` for the details")
    for violation in violations:
        print_error(f"{violation}; run `soma verify` for the details")
    for name in unproved:
        subject = name if '"' in name else f'"{name}"'  # Quotes do not nest.
        message = f"{subject} requires a proof and has none; run `soma verify` for the reason"
        print_error(message)
    if violations or unproved:
        print_stderr("nothing was built")
    return bool(violations or unproved)


def _violations(verified: Summary) -> Iterator[str]:
    for verdict in verified["properties"]:
        if verdict["verdict"] == VIOLATED:
            yield f"{VIOLATED}: {verdict['property']} in {verdict['machine']}"
    for rule in verified.get("rules", ()):
        if rule["verdict"] == VIOLATED:
            yield f"{VIOLATED}: {rule['demand']}"
    for model in (*verified.get("replicas", ()), *verified.get("cluster", ())):
        yield from (check["message"] for check in model["checks"] if check["status"] == "fail")


def _undecided(verified: Summary) -> Iterator[str]:
    yield from (f"nothing was verified: {mistake}" for mistake in verified["mistakes"])
    for verdict in verified["properties"]:
        if not verdict["passed"] and verdict["verdict"] != VIOLATED:
            yield f"{verdict['verdict']}: {verdict['property']} in {verdict['machine']}"
    for rule in verified.get("rules", ()):
        if not (rule["passed"] or "proof" in rule or rule["verdict"] == VIOLATED):
            yield f"{rule['verdict']}: {rule['demand']}"
