"""`soma migrate`: reports how a new program version would affect existing data."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Any, Literal, NamedTuple
lazy from tempfile import TemporaryDirectory

lazy import trio

lazy from somart.core.backends.placement import SCHEMA
lazy from somart.core.backends.sqlite.closed_directory import closed_directory
lazy from somart.core.errors import SomaError
lazy from somart.core.executor.app import App
lazy from somart.core.model.migration_spec import WrongVersion
lazy from somart.core.model.slot_properties import SlotRules
lazy from somart.core.node.database_url import DatabaseUrl
lazy from somart.core.schema.source_edits import MigrationStep
lazy from somart.operator_commands.bus_client import NodeEndpoint
lazy from somart.postgres.database_checks import check_program

from ...frontend.base.gc_pause import gc_paused
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stderr, print_stdout, progress
lazy from ...analyses.rule_checks import PROVED, is_checked
lazy from ...data.access_findings import SIGN_IN_AGAIN, has_guards
lazy from ...data.background_findings import reads_job_results
lazy from ...data.data_check import DataCheck
lazy from ...data.deploy_plan import Deployed, DeployPlan, plan_of
lazy from ...data.exposed_fields import exposed_fields
lazy from ...data.findings import NOT_READY, NOTHING_COMPARED, MigrationFinding, version_finding
lazy from ...data.migration_check import compare, findings_of, versions_of
lazy from ...data.removals import removals_between, without_removals
lazy from ...data.schema_file import acknowledged_removals
lazy from ...frontend.linking.migration_files import as_written
lazy from ...frontend.nodes import DataRule
lazy from ...frontend.program import Program, sections
lazy from ...properties.data_rules import has_manifest_properties, has_properties
lazy from ...verify.scheduler.rule_verification import assumptions_of
lazy from ..pipeline.certificate_cache import cached_verdicts, store_verdicts
lazy from ..pipeline.compile_pipeline import (
    CompilationUnit,
    compile_in_memory,
    read,
    read_runnable,
    runnable,
)
lazy from ..pipeline.program_store import ProgramStore
lazy from ..pipeline.result_cache import model_cache
lazy from .data_copy import copy_data, members_of

Form = Literal["text", "json", "draft"]

_WORDS = {"breaks": "breaks", "stop": "no rolling upgrade", "adds": "adds"}
_ASSUMPTIONS = "assumptions of proofs"
_ROLLING = "compatible: nodes can be upgraded one by one"
_FITS = "compatible: the stored data fits this program"
_UNMERGED = "OLD has commits that this branch lacks, and may have added it: merge OLD first"


class Report(NamedTuple):
    """The findings to show, and the plan unless one of them breaks data."""

    findings: Sequence[MigrationFinding]
    plan: DeployPlan | None


def check_migration(
    old: Path | NodeEndpoint | DatabaseUrl,
    new: str,
    form: Form,
    key_file: Path | None,
    check: bool,
    require_rolling: bool = False,
    is_rollback: bool = False,
    is_unmerged: bool = False,
) -> int:
    """Print the differences that affect stored data. Return 1 if any is a breaking change.

    With `require_rolling`, so is one that needs downtime. Stored data tells by itself whether the
    deploy `is_rollback`. `old` `is_unmerged` if it is a revision of another branch.
    """
    is_source = isinstance(old, Path) and is_source_file(old)
    if is_source and not check:
        print_error("soma migrate does not apply changes: add --check to see what would change")
        return 2
    examine = partial(_try_on_data, old, new, key_file)
    if is_source:
        examine = partial(compare_sources, str(old), new, is_rollback, is_unmerged)
        if Path(str(old)).resolve() == Path(new).resolve():
            examine = partial(_compare_with_itself, new)
    return with_deep_stack(lambda: conclude(examine(), form, is_source, require_rolling))


def conclude(report: Report | None, form: Form, is_source: bool, require_rolling: bool) -> int:
    """Print a report, and return the exit code."""
    if report is None:
        return 1
    _show(report, form, is_source)
    if report.plan and report.plan.downtime and require_rolling:
        print_error(f"the deploy needs downtime: {report.plan.downtime}")
        return 1
    return 0 if report.plan else 1


@gc_paused()
def compare_sources(
    old: str, new: str, is_rollback: bool = False, is_unmerged: bool = False
) -> Report | None:
    """Return the report for two programs, or print their errors and return None."""
    # The old version is not checked: a newer compiler may reject what is already deployed.
    before = read(old, store=ProgramStore(new))
    after = runnable(before if old == new else read(new))
    if before is None or after is None:
        return None
    return compare_units(before, after, is_rollback, is_unmerged)


def compare_units(
    before: CompilationUnit,
    after: CompilationUnit,
    is_rollback: bool = False,
    is_unmerged: bool = False,
) -> Report:
    """Return the report for two programs that can run."""
    new = after.program.source.path
    deployed, spec = before.spec, after.spec
    versions = versions_of(deployed, spec, is_rollback)
    removals = [] if is_rollback else removals_between(versions.old, versions.new)
    names = acknowledged_removals(new) if removals else {}
    acknowledged = [removal for removal in removals if removal.name in names]
    versions = replace(versions, old=without_removals(versions.old, versions.new, acknowledged))
    findings = [*findings_of(versions), *(removal.finding for removal in acknowledged)]
    for warning in exposed_fields(before.program, after.program):
        print_stderr(f"warning: {warning}")
    if not _breaks(findings):
        plan = plan_of(Deployed.from_source(deployed), versions, findings)
        has_news = any(finding.is_warning or finding.weight != "adds" for finding in findings)
        if is_same_version(before.program, after.program) and not has_news:  # from soma.toml
            findings.append(NOTHING_COMPARED)
        return Report(findings, plan)
    if is_unmerged:
        findings = [
            (replace(x, hint=_UNMERGED, draft=None) if x.suggests_renaming else x) for x in findings
        ]
    elif len(acknowledged) < len(removals):
        print_stderr("~ `soma migrate --write OLD` acknowledges removed jobs, workflows and states")
    if not (is_rollback or _breaks(compare(spec, deployed))):
        print_stderr(f"~ if {new} has run before and this is a rollback, add --rollback")
    return Report(findings, None)


def _compare_with_itself(program: str) -> Report | None:
    """Compare a file that is named as OLD too. Released versions have fixed what that prints."""
    if (report := compare_sources(program, program)) is None:
        return None
    print_stderr(f"warning: {NOTHING_COMPARED.text}")
    return report._replace(findings=[x for x in report.findings if x != NOTHING_COMPARED])


def is_same_version(old: Program, new: Program) -> bool:
    """Return whether two programs have the same sources."""
    texts = [sorted(source.text for source in program.sources) for program in (old, new)]
    return texts[0] == texts[1]


def _breaks(findings: Sequence[MigrationFinding]) -> bool:
    return any(finding.weight == "breaks" for finding in findings)


def _show(report: Report, form: Form, is_source: bool) -> None:
    findings, plan = report
    if form == "json":
        members = {
            "findings": [finding.as_json() for finding in findings],
            "rolling": all(finding.weight == "adds" for finding in findings) if is_source else None,
            "plan": plan and asdict(plan),
        }
        print_stdout(json.dumps(members, indent=2))
    elif form == "draft":
        _print_drafts(findings)
    else:
        if plan and not is_source:
            print_stderr("~ tested on a copy of the data; later writes are not covered")
        _print(findings, plan, _ROLLING if is_source else _FITS)


def is_source_file(path: Path) -> bool:
    """Return whether a path is to be read as a program, rather than a backup or a directory."""
    if path.suffix == ".cell" or not path.exists():
        return True
    if path.is_dir():
        return False
    with path.open("rb") as file:
        return file.read(1) != b"{"


def _try_on_data(
    source: Path | NodeEndpoint | DatabaseUrl, new: str, key: Path | None
) -> Report | None:
    """Return the report for a copy of the data, or print an error and return None."""
    if (unit := read_runnable(new)) is None:
        return None
    spec = compile_in_memory(unit)
    try:
        if isinstance(source, DatabaseUrl):
            check_program(spec)
        with TemporaryDirectory(prefix="soma-migrate-") as work:
            copy = copy_data(source, spec, Path(work), key)
            with closed_directory(copy.directory) as directory:
                tables = list(directory.names)
            members = members_of(source)
            engine = copy.open()
            engine.table(SCHEMA, SlotRules(persistent=True))  # also if the program keeps nothing
            with progress("examining a copy"), (spec.app_class or App)(spec, engine) as app:
                return _dry_run(DataCheck(app, partial(_assumptions, unit), tables, members))
    except WrongVersion as error:
        return Report([version_finding(error.message)], None)
    except (SomaError, OSError) as error:
        print_error(f"cannot check the migration: {error}")
        return None


def _dry_run(check: DataCheck) -> Report:
    """Report on the rows. Of the declarations, show only what the plan does not summarize."""
    deployed = trio.run(check.deployed)
    declared = findings_of(versions := check.versions(deployed.schema))
    findings = trio.run(check.findings, deployed.schema)
    plan = None if _breaks(findings) else plan_of(deployed, versions, [*findings, *declared])
    if has_guards(versions.spec) or reads_job_results(versions.spec):
        print_stderr("~ guards and the results of jobs are compared only between two sources")
    shown = (x for x in declared if x.is_warning or x.caveat == "sign in again")
    return Report([*findings, *shown], plan)


def _assumptions(unit: CompilationUnit) -> dict[str, object]:
    """Return what the proofs of a program's rules assume about stored data."""
    program, manifest = unit.program, unit.manifest
    rules = (*sections(cell, DataRule) for cell in program.all_cells)
    needs_proof = any(PROVED in x.annotations and not is_checked(program, x) for x in rules)
    if not needs_proof and not has_manifest_properties(program, manifest):
        return {}  # no guarantee rests on a proof
    if (known := cached_verdicts(str(unit.path), program, manifest, _ASSUMPTIONS)) is not None:
        return known
    if not has_properties(program, manifest):
        return {}
    assumptions: dict[str, Any] = {}

    def prove() -> int:
        with progress("proving the rules"), model_cache(str(unit.path)) as cache:
            texts = assumptions_of(program, manifest, cache)
        assumptions.update({name: json.loads(text) for name, text in texts.items()})
        return 0

    # This thread runs the dry run's event loop, and the search for counterexamples starts its own.
    if code := with_deep_stack(prove):
        raise SystemExit(code)
    store_verdicts(str(unit.path), program, manifest, assumptions, _ASSUMPTIONS)
    return assumptions


def _print_drafts(findings: Sequence[MigrationFinding]) -> None:
    reasons: dict[str, list[str]] = {}
    for finding in (finding for finding in findings if finding.weight == "breaks"):
        source = finding.draft.source if finding.draft else f"// {finding.hint}"
        reasons.setdefault(source, []).append(f"// {finding.text}\n")
    for source, comments in reasons.items():
        print_stdout(f"{''.join(comments)}{source}\n")


def _rows(count: int | None) -> str:
    return "" if count is None else f" ({count} {'row' if count == 1 else 'rows'})"


def _print_plan(plan: DeployPlan) -> None:
    print_stdout("plan:")
    for step in plan.steps:
        print_stdout(f"  {step.action} {step.subject}{_rows(step.rows)}")
    rolling = f"yes, but old nodes may show {plan.exposure}" if plan.exposure else "yes"
    print_stdout(f"  rolling deploy: {f'no: {plan.downtime}' if plan.downtime else rolling}")
    print_stdout(f"  rollback: {plan.rollback}")
    if plan.assumes_unused_names:
        print_stdout("  assumes: no withdrawn version has stored other types under the new names")


def _print(findings: Sequence[MigrationFinding], plan: DeployPlan | None, compatible: str) -> None:
    for finding in findings:
        word = "warning" if finding.is_warning else _WORDS[finding.weight]
        print_stdout(f"{word}: {as_written(finding.text)}{_rows(finding.rows)}")
        if finding.hint:
            print_stdout(f"  = hint: {finding.hint}")
    if NOTHING_COMPARED in findings:
        return
    if plan and (findings or plan.steps or plan.downtime or plan.rollback != "yes"):
        _print_plan(plan)
    weights = [finding.weight for finding in findings]
    if number := weights.count("breaks"):
        print_stdout(
            f"not compatible: {number} {'change breaks' if number == 1 else 'changes break'} data"
        )
        if any(x.draft and isinstance(x.draft.edit, MigrationStep) for x in findings):
            print_stderr("~ `soma migrate --write` writes the missing migrations")
        return
    caveats = {finding.caveat for finding in findings}
    if "not ready" in caveats:
        compatible = f"the data fits, but {NOT_READY}"
    elif "stop" in weights:
        compatible = "compatible, but no rolling upgrade: stop all nodes first"
    elif "no old form" in caveats:
        compatible += ", as long as every written value has an exact old form"
    if "sign in again" in caveats:
        compatible += f", and {SIGN_IN_AGAIN}"
    if any(finding.is_warning for finding in findings):
        compatible += ", unless a warning above applies"
    if "depends on data" in caveats:
        compatible += " (confirm with `soma migrate DATA NEW.cell`)"
    print_stdout(compatible)
