"""Compares two versions of a program for all that outlives a process (`soma migrate`). No I/O.

Each kind of declaration has its judges. A new kind fails the type check until it gets some, so it
cannot pass as compatible unexamined.
"""

from collections.abc import Callable, Iterable
from typing import assert_never, get_args

from somart.core.bus.program_fingerprint import difference, digests_of
from somart.core.schema.model import schema_of
lazy from somart.core.txn.program import ProgramSpec

from ..frontend import nodes as n
from ..manifest import Manifest
from . import access_findings as access
from . import background_findings as background
from . import layout_findings as layout
from . import value_findings as values
from .conversion_findings import (
    copy_findings,
    migration_findings,
    parsing_findings,
    rekeying_findings,
)
from .findings import MigrationFinding, Versions, Weight

Judge = Callable[[Versions], Iterable[MigrationFinding]]
Declaration = n.Memory | n.Section | n.Cell | n.Alias | n.Use | Manifest

_STORED = (values.stored_value_findings, values.unreadable_findings)
_IN_JOBS = (background.loop_findings, background.job_result_findings)
_ORDER: tuple[Weight, ...] = ("breaks", "stop", "adds")


def judges_of(kind: type[Declaration]) -> tuple[Judge, ...]:
    """Return what examines a change of the declarations of one kind."""
    if issubclass(kind, n.Memory):
        tables = values.constraint_findings, layout.property_findings, layout.added_table_findings
        return *_STORED, *tables
    if issubclass(kind, n.RecordFields | n.Variants):
        return *_STORED, *_IN_JOBS, access.session_findings
    if issubclass(kind, n.Cell | n.Interior):
        return *_STORED, layout.added_table_findings, access.guard_findings
    if issubclass(kind, n.Handler):  # a workflow is one too
        rights = access.guard_findings, access.bypass_findings
        return *_STORED, *_IN_JOBS, values.job_findings, *rights
    if issubclass(kind, n.Machine):
        return *_STORED, layout.machine_findings, access.policy_findings
    if issubclass(kind, n.Every | n.After):
        return background.timer_findings, background.loop_findings, layout.machine_findings
    if issubclass(kind, n.Policy):
        return (access.policy_findings,)
    if issubclass(kind, n.Tenant):
        return access.policy_findings, values.constraint_findings
    if issubclass(kind, n.DataRule):
        return (values.constraint_findings,)
    if issubclass(kind, n.Migration):
        return migration_findings, parsing_findings, rekeying_findings, copy_findings
    if issubclass(kind, n.Scale):
        return (layout.declared_scale_findings,)
    if issubclass(kind, n.Setting):
        return background.setting_findings, access.policy_findings
    if issubclass(kind, Manifest):
        return layout.package_findings, access.credential_findings
    if issubclass(kind, n.Const | n.Alias | n.Use):
        return ()  # loading replaces them, so they are judged where they are used
    if issubclass(kind, n.Face | n.PropertyTest | n.Test):
        return ()  # they concern only the compiler
    assert_never(kind)


def findings_of(versions: Versions) -> tuple[MigrationFinding, ...]:
    """Return the findings of all judges, the most severe first."""
    judges = dict.fromkeys(*judges_of(kind) for kind in get_args(Declaration))
    findings = [*dict.fromkeys(*judge(versions) for judge in judges)]
    deployed = versions.deployed
    mismatch = deployed and difference(digests_of(deployed), digests_of(versions.spec))
    if mismatch and all(finding.weight == "adds" for finding in findings):
        text = f"old and new nodes cannot communicate: {mismatch}"
        findings.append(MigrationFinding("stop", text))
    return tuple(sorted(findings, key=lambda finding: _ORDER.index(finding.weight)))


def versions_of(old: ProgramSpec, new: ProgramSpec, is_rollback: bool = False) -> Versions:
    """Return the deploy of one compiled program over another."""
    return Versions(schema_of(old), schema_of(new), new, old, is_rollback)


def compare(
    old: ProgramSpec, new: ProgramSpec, is_rollback: bool = False
) -> tuple[MigrationFinding, ...]:
    """Return the findings for a deploy of one compiled program over another."""
    return findings_of(versions_of(old, new, is_rollback))
