"""Judges whether each version can read the rows, jobs and runs of the other. No I/O."""

from collections.abc import Iterator
from contextlib import suppress

from somart.core.errors import SomaError
from somart.core.migrations.history import Fence
from somart.core.schema.coexistence import (
    RARE,
    allows_rollback,
    can_delay_writes,
    since_migrations,
    unreadable,
    unreadable_old_forms,
)
from somart.core.schema.comparison import differences, is_validated_later
from somart.core.schema.difference import Difference, Impact
from somart.core.schema.job_changes import callbacks, positions
from somart.core.schema.migrated import PendingMigrations
from somart.core.schema.model import SLOT, Schema
from somart.core.schema.scale_changes import STOP
from somart.core.txn.program import ProgramSpec

from .findings import (
    DEPENDS_ON_DATA,
    KEPT,
    REVIEW,
    VALIDATED,
    MigrationFinding,
    Versions,
    finding_of,
)

_DELAYED = "values that only it admits get status 503 until the deploy is complete"


def stored_value_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield what the new version would lose or misread, assuming that every value is stored."""
    old, new = versions.old, versions.new
    if versions.deployed is None:
        return
    if versions.is_rollback:
        yield from (_rollback_finding(old, new, change) for change in since_migrations(old, new))
        return
    last = {path: old.migrations.get(path, 0) for path in new.migrations}
    fences = {path: Fence(number, number, number) for path, number in last.items()}
    pending, changes = PendingMigrations(versions.spec, new, fences), differences(old, new)
    remaining = pending.remaining(old, changes, is_new=True)
    yield from (finding_of(old, new, change) for change in remaining)
    if any(x.impact == Impact.COMPATIBLE and old.tables[x.table].workflow for x in remaining):
        yield from _proof_warnings(versions.spec)
    for change in (x for x in changes if x.impact != Impact.COMPATIBLE and x not in remaining):
        number = pending.covered[change.table][0]
        yield MigrationFinding("adds", f"{change.text}; migration {number} covers it")


def _rollback_finding(old: Schema, new: Schema, change: Difference) -> MigrationFinding:
    finding = finding_of(old, new, change)
    if finding.weight != "breaks":
        return finding
    if allows_rollback(change):
        return MigrationFinding("adds", change.text, KEPT)
    hint = f"{DEPENDS_ON_DATA} whether such a value is stored, which prevents the rollback"
    return MigrationFinding(
        "adds" if change.impact in RARE else "stop", change.text, hint, caveat="depends on data"
    )


def _proof_warnings(spec: ProgramSpec) -> Iterator[MigrationFinding]:
    hint = f"{REVIEW}: `soma migrate DATA NEW.cell` tests what it assumes on the stored runs"
    for rule in (rule for cell in spec.all_cells for rule in cell.soma_rules if not rule.checked):
        text = f"the proof of {rule.title} may assume that every run has passed the new code"
        yield MigrationFinding("adds", text, hint, caveat="review")


def unreadable_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the tables to which the new version cannot write all its values beside the old one."""
    old, new = versions.old, versions.new
    changes = differences(old, new) if versions.deployed and not versions.is_rollback else ()
    harmless = (x for x in changes if x.impact == Impact.COMPATIBLE or x.is_legacy)
    broken = {x.table for x in {*changes} - {*harmless} if not is_validated_later(old, x)}
    values = [value for value in unreadable(new, old) if value.table not in broken]
    values += unreadable_old_forms(versions.spec, new, old)
    for name in sorted({value.table for value in values}):
        own, table = [value for value in values if value.table == name], new.tables[name]
        impacts = {value.impact for value in own}
        can_wait = can_delay_writes(new) and all(value.can_wait for value in own)
        if impacts == {Impact.NEW_CONSTRAINT} and (can_wait or table.kind == SLOT):
            advice = _DELAYED if can_wait else ""
            yield MigrationFinding("adds", f"{table} has a looser constraint", advice)
        elif Impact.MISREAD_DATA in impacts or not can_wait:
            verb = "admits rows" if table.kind == SLOT else "may hold values"
            yield MigrationFinding("stop", f"{table} {verb} that old nodes cannot read", STOP)
        else:
            unsupported = (x.subject for x in own if x.impact == Impact.UNSUPPORTED_VALUE)
            variants = ", ".join(dict.fromkeys(unsupported))
            text = f"{table} may hold {variants}, which old nodes cannot read"
            yield MigrationFinding("adds", text, _DELAYED)


def constraint_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the rules, invariants and `unique` properties that stored rows may violate."""
    old, new = versions.old, versions.new
    shared = (name for name, table in old.tables.items() if table.kept and name in new.tables)
    gained = (*new.tables[name].gained(old.tables[name]) for name in shared)
    for title in dict.fromkeys(gained):
        yield MigrationFinding(
            "adds", f"{title} is new or changed", VALIDATED, caveat="depends on data"
        )


def job_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the changes of handlers with which waiting jobs still run."""
    old, new = versions.old, versions.new
    calls = (*table.calls for table in old.tables.values() if table.kept)
    for stored, count in (call for call in calls if call[0] in new.handlers):
        was, now = old.handlers[stored], new.handlers[stored]
        texts = [
            f"its callback '{now.name}{suffix}' is new"
            for suffix in callbacks(new, now)
            if suffix not in callbacks(old, was)
        ]
        with suppress(SomaError):  # it is among the differences
            for name, at in zip(now.params, positions(was, now, count), strict=True):
                if at is None and name not in was.params:
                    texts.append(f"its optional parameter '{name}' is new")
                elif at is not None and (given := was.params[at]) != name:
                    texts.append(
                        f"pending jobs pass '{given}' to '{name}', which is in its position"
                    )
        for text in texts:
            yield MigrationFinding("adds", f"job '{was.name}' of '{was.cell}': {text}")
