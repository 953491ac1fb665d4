"""`soma migrate`: reports how a new program version would affect existing data."""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from .process_setup import with_deep_stack
from .terminal import print_error, print_stderr, print_stdout, progress, report_diagnostics

if TYPE_CHECKING:
    from collections.abc import Sequence

    from somart.core.node.database_url import DatabaseUrl

    from ..data.deploy_plan import DeployPlan
    from ..data.migration_check import MigrationFinding
    from .bus_client import NodeEndpoint
    from .compile_pipeline import CompilationUnit

Form = Literal["text", "json", "draft"]

_WORDS = {"breaks": "breaks", "stop": "no rolling upgrade", "adds": "adds"}
_ROLLING = "compatible: nodes can be upgraded one by one"
_FITS = "compatible: the stored data fits this program"


def check_migration(
    old: Path | NodeEndpoint | DatabaseUrl,
    new: str,
    form: Form,
    key_file: Path | None,
    check: bool,
    require_rolling: bool = False,
) -> int:
    """Print the differences that affect stored data. Return 1 if any is a breaking change.

    With `require_rolling`, so is one that needs downtime.
    """
    if not check and isinstance(old, Path) and _is_source(old):
        print_error("soma migrate does not apply changes: add --check to see what would change")
        return 2
    return with_deep_stack(partial(_check, old, new, form, key_file, require_rolling))


def _check(
    old: Path | NodeEndpoint | DatabaseUrl,
    new: str,
    form: Form,
    key: Path | None,
    require_rolling: bool,
) -> int:
    from ..data.deploy_plan import Deployed, plan_of
    from ..data.exposed_fields import exposed_fields
    from ..data.migration_check import compare
    from .compile_pipeline import compile_in_memory, read_runnable

    is_source = isinstance(old, Path) and _is_source(old)
    before, after = read_runnable(str(old)) if is_source else None, read_runnable(new)
    if after is None or (is_source and before is None):
        return 1
    found: Sequence[MigrationFinding]
    plan: DeployPlan | None
    if before is not None:
        deployed, spec = compile_in_memory(before), compile_in_memory(after)
        found = compare(deployed, spec)
        plan = plan_of(Deployed.from_source(deployed), spec, found)
        for warning in exposed_fields(before.program, after.program):
            print_stderr(f"warning: {warning}")
    elif (tried := _try_on_data(old, after, key)) is not None:
        found, plan = tried
    else:
        return 1
    if any(one.weight == "breaks" for one in found):
        plan = None
    if form == "json":
        rolling = all(one.weight == "adds" for one in found) if is_source else None
        report = {
            "findings": [asdict(one) for one in found],
            "rolling": rolling,
            "plan": plan and asdict(plan),
        }
        print_stdout(json.dumps(report, indent=2))
    elif form == "draft":
        _print_drafts(found)
    else:
        if plan and not is_source:
            print_stderr("~ tested on a copy of the data; later writes are not covered")
        _print(found, plan, _ROLLING if is_source else _FITS)
    if plan and plan.downtime and require_rolling:
        print_error(f"the deploy needs downtime: {plan.downtime}")
        return 1
    return 0 if plan else 1


def _is_source(path: Path) -> bool:
    """Return whether a path is to be read as a program, rather than a backup or a directory."""
    if path.suffix == ".cell" or not path.exists():
        return True
    if path.is_dir():
        return False
    with path.open("rb") as file:
        return file.read(1) != b"{"


def _try_on_data(
    source: Path | NodeEndpoint | DatabaseUrl, unit: CompilationUnit, key: Path | None
) -> tuple[list[MigrationFinding], DeployPlan | None] | None:
    """Return the findings and plan for a copy of the data, or print an error and return None."""
    from tempfile import TemporaryDirectory

    import trio

    from somart.core.backends.placement import SCHEMA
    from somart.core.backends.sqlite.closed_directory import closed_directory
    from somart.core.errors import SomaError
    from somart.core.executor.app import App
    from somart.core.model.migration_spec import WrongVersion
    from somart.core.model.slot_properties import SlotRules
    from somart.core.node.database_url import DatabaseUrl
    from somart.postgres.database_checks import check_program

    from ..data.data_check import DataCheck
    from ..data.deploy_plan import plan_of
    from ..data.migration_check import version_finding
    from ..verify.data_rules import with_rules
    from .compile_pipeline import compile_in_memory
    from .data_copy import copy_data, members_of

    program, errors = with_rules(unit.program, unit.manifest)
    if report_diagnostics(errors):
        return None
    unit = replace(unit, program=program)
    spec = compile_in_memory(unit)
    try:
        if isinstance(source, DatabaseUrl):
            check_program(spec)
        with TemporaryDirectory(prefix="soma-migrate-") as work:
            copy = copy_data(source, spec, Path(work), key)
            with closed_directory(copy.directory) as directory:
                tables = list(directory.names)
            members = members_of(source) if spec.manifest.etcd is None else 0
            engine = copy.open()
            engine.table(SCHEMA, SlotRules(persistent=True))  # also if the program keeps nothing
            with progress("examining a copy"), (spec.app_class or App)(spec, engine) as app:
                check = DataCheck(app, partial(_assumptions, unit), tables, members)
                deployed, findings = trio.run(check.deployed), trio.run(check.findings)
                return findings, plan_of(deployed, spec, findings)
    except WrongVersion as error:
        return [version_finding(error.message)], None
    except (SomaError, OSError) as error:
        print_error(f"cannot check the migration: {error}")
        return None


def _assumptions(unit: CompilationUnit) -> dict[str, object]:
    """Return what the proofs of a program's rules assume about stored data."""
    from ..check import check
    from ..frontend.diagnostics import Severity
    from ..prove import prove
    from ..verify.data_rules import has_properties
    from .result_cache import model_cache

    program, manifest = unit.program, unit.manifest
    if not has_properties(program, manifest):
        return {}
    if any(one.severity is Severity.ERROR for one in check(program, manifest)):
        return {}
    with progress("proving the rules"), model_cache() as cache:
        proofs = prove(program, manifest, cache)
    return {name: json.loads(proof.facts) for name, proof in proofs.items() if proof.facts}


def _print_drafts(found: Sequence[MigrationFinding]) -> None:
    reasons: dict[str, list[str]] = {}
    for one in (one for one in found if one.weight == "breaks"):
        reasons.setdefault(one.draft or f"// {one.hint}", []).append(f"// {one.text}\n")
    for draft, comments in reasons.items():
        print_stdout(f"{''.join(comments)}{draft}\n")


def _rows(count: int | None) -> str:
    return "" if count is None else f" ({count} {'row' if count == 1 else 'rows'})"


def _print_plan(plan: DeployPlan) -> None:
    print_stdout("plan:")
    for step in plan.steps:
        print_stdout(f"  {step.action} {step.subject}{_rows(step.rows)}")
    print_stdout(f"  rolling deploy: {f'no: {plan.downtime}' if plan.downtime else 'yes'}")
    print_stdout(f"  rollback: {plan.rollback}")


def _print(findings: Sequence[MigrationFinding], plan: DeployPlan | None, compatible: str) -> None:
    from ..data.migration_check import DEPENDS_ON_DATA, NO_OLD_FORM, NOT_READY, REVIEW

    for finding in findings:
        word = "warning" if finding.hint.startswith(REVIEW) else _WORDS[finding.weight]
        print_stdout(f"{word}: {finding.text}{_rows(finding.rows)}")
        if finding.hint:
            print_stdout(f"  = hint: {finding.hint}")
    if plan and (findings or plan.steps or plan.downtime or plan.rollback != "yes"):
        _print_plan(plan)
    weights = [finding.weight for finding in findings]
    if number := weights.count("breaks"):
        print_stdout(
            f"not compatible: {number} {'change breaks' if number == 1 else 'changes break'} data"
        )
        return
    if any(finding.text.startswith(NOT_READY) for finding in findings):
        compatible = f"the data fits, but {NOT_READY}"
    elif "stop" in weights:
        compatible = "compatible, but no rolling upgrade: stop all nodes first"
    elif any(finding.hint.startswith(NO_OLD_FORM) for finding in findings):
        compatible += ", as long as every written value has an exact old form"
    if any(finding.hint.startswith(REVIEW) for finding in findings):
        compatible += ", unless a warning above applies"
    if any(finding.hint.startswith(DEPENDS_ON_DATA) for finding in findings):
        compatible += " (confirm with `soma migrate DATA NEW.cell`)"
    print_stdout(compatible)
