"""Decides whether one version can read and rewrite what another writes. No I/O.

The verdict of `soma migrate`, the write fence and the check of a rollback all follow from this.
"""

from collections.abc import Iterator

from ..backends.placement import STRONG
from ..txn.program import ProgramSpec
from .access import WRITES
from .comparison import differences
from .difference import Difference, Impact
from .file_changes import MISPLACES_FILES
from .migrated import in_old_forms
from .model import SLOT, Schema

RARE = (Impact.NEW_CONSTRAINT, Impact.UNSUPPORTED_VALUE)
"""The impacts of values that a new version can do without until its deploy is complete."""


def since_migrations(writer: Schema, reader: Schema) -> list[Difference]:
    """Return the `differences`, without the tables that only one version's migrations change.

    The fence of their cell decides about those.
    """
    migrated = writer.migrated(reader.migrations) | reader.migrated(writer.migrations)
    return [change for change in differences(writer, reader) if change.table not in migrated]


def between_versions(writer: Schema, reader: Schema) -> list[Difference]:
    """Return what one version may write and another, running beside it, would lose or misread."""
    unrelated = (
        Impact.REUSED_IDS,
        Impact.NEW_INITIAL_STATE,
        Impact.UNFINISHED_MIGRATION,
        Impact.SHORTER_TTL,
        *MISPLACES_FILES,
    )
    return [change for change in since_migrations(writer, reader) if change.impact not in unrelated]


def unreadable(writer: Schema, reader: Schema) -> list[Difference]:
    """Return the values of one version that another cannot read and rewrite.

    It can skip and keep the fields, tables, states and jobs that it does not know.
    """
    changes = between_versions(writer, reader)
    return [x for x in changes if x.impact in (Impact.MISREAD_DATA, *RARE) and not x.is_legacy]


def unreadable_old_forms(spec: ProgramSpec, new: Schema, old: Schema) -> list[Difference]:
    """Return the new variants that a row can have even in the old form of a pending migration."""
    changes = differences(in_old_forms(spec, new, old), old)
    return [change for change in changes if change.impact == Impact.UNSUPPORTED_VALUE]


def misread_rows(writer: Schema, reader: Schema) -> list[Difference]:
    """Return the `unreadable` rows of slots, except those that only violate a constraint."""
    changes = (x for x in unreadable(writer, reader) if x.impact != Impact.NEW_CONSTRAINT)
    return [x for x in changes if not x.table_suffix and writer.tables[x.table].kind == SLOT]


def delayed_writes(new: Schema, old: Schema) -> list[Difference]:
    """Return what a new version must not write until the old one no longer has to read it."""
    return [change for change in unreadable(new, old) if change.can_wait]


def can_delay_writes(schema: Schema) -> bool:
    """Return whether the nodes of a program know on every backend when its deploy is complete."""
    levels = {scale.consistency for scale in schema.scales.values()}
    return schema.was_enforced and (not levels or STRONG in levels)


def needs_downtime(old: Schema, new: Schema) -> bool:
    """Return whether a new version cannot do all that it declares while the old one may run."""
    common = old.tables.keys() & new.tables.keys()
    has_other_ttl = any(old.tables[name].ttl != new.tables[name].ttl for name in common)
    impacts = {write.impact for write in delayed_writes(new, old)}
    if has_other_ttl or Impact.MISREAD_DATA in impacts:
        return True
    # Rare values can wait where completing early would start a migration.
    return bool(impacts) and old.migrations == new.migrations


def allows_rollback(difference: Difference) -> bool:
    """Return whether a version that has run before starts despite the rows that are affected."""
    tolerated = Impact.ORPHANED_DATA, Impact.CHANGED_DEFAULT, Impact.SHORTER_TTL, Impact.COMPATIBLE
    return difference.impact in tolerated


def outdated_access(own: Schema, other: Schema) -> Iterator[tuple[str, bool]]:
    """Yield the tables on which a version may permit more than another, and whether in reading."""
    if own.access is None or other.access is None:
        return
    has_lost_bypass = not {*own.access.bypasses} <= {*other.access.bypasses}
    for table in other.access.policies.keys() & own.tables.keys():
        shows_more = has_lost_bypass or bool(other.access.stricter_than(own.access, table))
        if shows_more or other.access.stricter_than(own.access, table, WRITES):
            yield table, shows_more
