"""Says whether the old version can take over again after a deploy. No I/O."""

from collections.abc import Iterator, Sequence

from somart.core.model.migration_spec import MigrationSpec
from somart.core.schema.claim_changes import session_changes
from somart.core.schema.coexistence import allows_rollback, since_migrations, unreadable_old_forms
from somart.core.schema.comparison import is_validated_later
from somart.core.schema.difference import Difference, Impact
from somart.core.schema.model import JOBS, MACHINE
from somart.core.schema.scale_changes import SEVERAL, scale_changes

from .access_findings import SIGN_IN_AGAIN, exposure
from .background_findings import interrupted_loops
from .findings import Versions

_JOBS_WAIT = "jobs that only the new version can run wait for its return"


def rollback_of(versions: Versions, migrations: Sequence[MigrationSpec]) -> str:
    """Return the plan's line about a rollback, given the migrations that the deploy will run."""
    old, new = versions.old, versions.new
    if not all(migration.is_rolling for migration in migrations):
        return "no, only by restoring a backup"
    changes = [x for x in since_migrations(new, old) if not x.is_legacy]
    changes = [x for x in changes if x.impact != Impact.REUSED_IDS]
    changes += unreadable_old_forms(versions.spec, new, old)
    if not all(migration.only_fills for migration in migrations):
        verdict = "until the deploy is complete"
    elif any(not (allows_rollback(x) or is_validated_later(new, x)) for x in changes):
        verdict = "until a row is written that the old version cannot read"
    elif migrations:
        verdict = "yes, if the backfill replaces no value"
    else:
        verdict = "yes"
    effects = [*_caveats(versions, changes)]
    if any(step.on_read for migration in migrations for step in migration.rewrites):
        effects.append(_JOBS_WAIT)
    caveats = ", and ".join(dict.fromkeys(effects))
    return f"{verdict}, but {caveats}" if caveats else verdict


def _caveats(versions: Versions, changes: Sequence[Difference]) -> Iterator[str]:
    """Yield what the old version does differently with the data of the new one."""
    old, new = versions.old, versions.new
    if shown := exposure(new, old):
        yield f"the old version may show {shown}"
    if any(change.breaks(SEVERAL) for change in scale_changes(new, old)):
        yield "an embedded cluster must be restored from a backup"
    common = (name for name, table in old.tables.items() if table.kept and name in new.tables)
    has_lost_rule = any(old.tables[name].gained(new.tables[name]) for name in common)
    if has_lost_rule or any(is_validated_later(new, change) for change in changes):
        yield "new rows may violate the constraints of the old version"
    steps = (*x.workflow.steps for x in old.tables.values() if x.workflow)
    has_older_format = not all(step.is_described for step in steps)
    if has_older_format or any(change.stops_runs for change in changes):
        yield "the old version cannot continue all workflow runs of the new one"
    for change in (change for change in changes if change.impact == Impact.ORPHANED_DATA):
        table = new.tables[change.table]
        if table.kind == JOBS and not change.subject:
            yield _JOBS_WAIT
        elif table.kind == MACHINE and change.subject:
            yield f"the old version does not know the state '{table.states[change.subject]}'"
    if versions.deployed and any(interrupted_loops(versions.spec, new, versions.deployed)):
        yield "the old version cannot continue every half-finished `each` of the new one"
    if session_changes(new, old):
        yield SIGN_IN_AGAIN
