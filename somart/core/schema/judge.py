"""Decides which differences between the stored schema and a program prevent its start."""

from collections.abc import Collection
from dataclasses import replace
from typing import NamedTuple

from ..executor.schema_tables import is_shared
from .coexistence import allows_rollback
from .comparison import differences, is_validated_later
from .difference import Difference, Impact
from .file_changes import MISPLACES_FILES
from .model import Schema, SchemaRecord
from .row_copies import if_conversion_fails
from .source_edits import Rename
from .survey import Finding, Survey
from .withdrawn import Leftovers, as_leftover
lazy from ..executor.app import App
lazy from .migrated import PendingMigrations

_KEPT = "if this is a rollback, do nothing, as the data is kept for the newer version"
_STOPPED = "after a rollback, they do not go on until their version is back"


class Verdict(NamedTuple):
    """The outcome for one record. `unsettled` is as in `SchemaRecord.followed_by`."""

    fatal: list[Finding]
    tolerated: list[Finding]
    unsettled: list[Collection[str]]
    overtaken: list[tuple[str, str]]
    """The pairs of counters of which the first must be advanced to the second."""
    contested: set[str]
    """The tables to which a running node may still add a row that does not fit."""
    continuing: list[Finding]
    """The runs that go on from the positions of other versions."""


class Judge:
    """Judges records for an app whose schema is `schema`."""

    def __init__(
        self,
        app: App,
        schema: Schema,
        pending: PendingMigrations | None,
        has_other_writers: bool = False,
    ) -> None:
        self._has_other_writers = has_other_writers
        self._app = app
        self._schema = schema
        self._pending = pending
        self._survey = Survey(app)

    async def verdict(
        self, record: SchemaRecord, digest: str, shared: bool | None, completed: Schema | None
    ) -> Verdict:
        """Return the verdict on the shared tables, on the others, or with None on all.

        `completed` is the version in production, if that is not the last one that has started.
        """
        verdict = Verdict([], [], [], [], set(), [])
        is_rollback = digest in record.accepted[:-1]
        pending = self._pending
        schemas = record.schemas if pending is None else pending.in_use(record.schemas)
        for old in schemas:
            changes = [x for x in differences(old, self._schema) if self._is_in(x, shared)]
            changes = [x for x in changes if not is_validated_later(old, x)]
            changes += [if_conversion_fails(self._app, x) for x in changes if x.is_converted]
            # Nodes of another version may still fill what is empty now.
            is_written = is_rollback or (self._has_other_writers and shared is not False)
            unsettled = {x.table for x in changes if is_written}
            if pending is not None:
                unsettled.update(x.table for x in changes if pending.covers(x))
                changes = pending.remaining(old, changes, is_new=digest not in record.accepted)
                changes = [x for x in changes if self._is_in(x, shared)]
            if record.accepted[-1:] != (digest,) and any(map(is_shared, self._app.schema_tables)):
                uncontested = (Impact.REUSED_IDS, Impact.WIDER_TYPE, Impact.SHORTER_TTL)
                verdict.contested.update(x.table for x in changes if x.impact not in uncontested)
            leftovers = Leftovers(old, completed or record.schemas[0])
            for finding in await self._survey.findings(changes):
                if counters := self._overtaken(old, finding.difference):
                    verdict.overtaken.extend(counters)
                elif not self._returns_to_counter(record, finding.difference):
                    unsettled.add(finding.difference.table)
                    self._add(verdict, _without_guess(old, finding), record, digest, leftovers)
            verdict.unsettled.append(unsettled)
        return verdict

    def _add(
        self,
        verdict: Verdict,
        finding: Finding,
        record: SchemaRecord,
        digest: str,
        leftovers: Leftovers,
    ) -> None:
        difference = finding.difference
        is_fatal = self._is_fatal(difference, record, digest)
        findings = verdict.fatal if is_fatal else verdict.tolerated
        if difference.impact == Impact.COMPATIBLE:
            findings = verdict.continuing
        elif is_fatal and leftovers.include(difference):
            findings = verdict.tolerated if allows_rollback(difference) else findings
            finding = Finding(as_leftover(difference), finding.rows)
        elif not is_fatal and difference.impact == Impact.ORPHANED_DATA:
            after_rollback = _STOPPED if difference.stops_runs else _KEPT
            advice = f"{after_rollback}; otherwise ", difference.remedies
            finding = Finding(replace(difference, fix=None, advice=advice), finding.rows)
        if finding not in findings:
            findings.append(finding)

    def _is_in(self, difference: Difference, shared: bool | None) -> bool:
        """Return whether a difference belongs to a record. A removed one counts as shared."""
        tables = self._survey.tables.get(difference.table)
        if difference.impact == Impact.UNREPLICATED_FILES and tables and tables[0].strong:
            return False
        return shared is None or shared == (tables is None or is_shared(tables[0]))

    def _is_fatal(self, change: Difference, record: SchemaRecord, digest: str) -> bool:
        if change.impact in MISPLACES_FILES:  # the digest may not show this change
            return True
        if record.accepted[-1:] == (digest,):
            return False
        if change.impact == Impact.SHORTER_TTL and change.is_legacy:
            return False  # the `ttl` may be older than this deploy
        return not (allows_rollback(change) and digest in record.accepted)

    def _returns_to_counter(self, record: SchemaRecord, one: Difference) -> bool:
        """Return whether the program follows the advice of an earlier warning about its ids."""
        if one.impact != Impact.REUSED_IDS:
            return False
        counters = self._schema.tables[one.table].counters.keys()
        earlier = (old.tables[one.table] for old in record.schemas if one.table in old.tables)
        return any(counters <= table.counters.keys() for table in earlier)

    def _overtaken(self, old: Schema, difference: Difference) -> list[tuple[str, str]]:
        """Return the counters to advance, or none if that does not settle a difference.

        It does only if a single counter remains, and the cluster does not hand out its ids.
        """
        if difference.impact != Impact.REUSED_IDS:
            return []
        before, after = (one.tables[difference.table].counters for one in (old, self._schema))
        cells = [self._app.cells.get(path) for path in (*before, *after)]
        is_own = all(
            cell
            and cell.soma_scale is None
            and self._app.is_persistent(cell)
            and not self._app.counters[cell.soma_path].remote
            for cell in cells
        )
        return [(new, path) for new in after for path in before if is_own and len(after) == 1]


def _without_guess(old: Schema, finding: Finding) -> Finding:
    """Return a finding without its `was`, if another branch may have added the removed field.

    Stored data cannot tell such a field from a renamed one, and a wrong `was` would misread it.
    """
    difference = finding.difference
    if difference.impact != Impact.ORPHANED_DATA or not isinstance(difference.fix, Rename):
        return finding
    for record in old.types.records.values():
        for field in record.fields:
            if field.may_be_missing and difference.subject == f"{record.stored}.{field.stored}":
                advice = "declare its former name if you have renamed it, or ", difference.advice
                return Finding(replace(difference, fix=None, advice=advice), finding.rows)
    return finding
