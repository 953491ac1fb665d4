"""Decides which of the selected rows that history has as deleted come back, and in which form."""

from collections.abc import Callable, Mapping, Sequence

from somart.core.values import text

from ...frontend.declarations.foreign_keys import KEY
from ...frontend.program import Program
from .copied_tables import CopiedTable, Reference, key_text, listed
from .history_overlay import Overlaid
from .tenant_deletion import TenantDeletion


class LastVersions:
    """Changes the selection of tables. `deleted` has their overlaid rows, by stored keys."""

    def __init__(
        self, deleted: Mapping[CopiedTable, Mapping[str, Overlaid]], warn: Callable[[str], None]
    ) -> None:
        self._deleted = deleted
        self._warn = warn

    def undo_deletion(
        self, program: Program, root: CopiedTable, linked: Sequence[CopiedTable]
    ) -> None:
        """Select the rows of the `linked` tables as they were just before the root's deletion."""
        deletion = None
        if tenant := next(iter(self._deleted[root].values()), None):
            rows = (overlaid.row for table in linked for overlaid in self._deleted[table].values())
            deletion = TenantDeletion(program, tenant.row, rows)
        elif any(table.is_overlaid for table in linked):
            self._warn(
                f"history has no deletion of the tenant in {root.name}, so rows that were deleted"
                " on purpose since the backup come back too"
            )
        dropped = {table: self._rewind(table, deletion) for table in linked}
        self._drop(dropped)
        outdated = [table.name for table in linked if not _has_history_of(table, deletion)]
        if outdated := outdated + [*table.machines for table in linked]:
            self._warn(
                f"as of the backup, without later changes and newer rows: {', '.join(outdated)}"
            )

    def _rewind(self, table: CopiedTable, deletion: TenantDeletion | None) -> set[str]:
        """Undo the updates that a deletion has made. Return the rows that were not part of it."""
        others, undone = set(), []
        for key, (row, predates_backup, is_from_history, _) in self._deleted[table].items():
            is_included = deletion.includes(row) if deletion else not predates_backup
            if not (is_included or row.restored_at):
                others.add(key)
            elif deletion and is_from_history:
                visible, recovered = table.selected[key]
                if (first := deletion.first_change(row)) is not row.changes[0]:
                    table.selected[key] = visible, recovered._replace(value=first.value)
                    undone.append(key_text(visible))
        if undone:
            shown = listed(undone)
            self._warn(f"{table.name}: updates are undone as part of the deletion: {shown}")
        return others

    def _drop(self, dropped: dict[CopiedTable, set[str]]) -> None:
        """Unselect rows, together with those that cannot exist without them."""
        is_growing = True
        while is_growing:
            before = sum(map(len, dropped.values()))
            for table, keys in dropped.items():
                for reference in table.references:
                    keys |= _children(table, reference, dropped.get(reference.parent, set()))
            is_growing = sum(map(len, dropped.values())) > before
        for table, keys in dropped.items():
            older = {key for key, row in self._deleted[table].items() if row.predates_backup}
            recent = [key for key in table.selected if key in keys and key not in older]
            if shown := [key_text(table.visible_key(key)) for key in recent]:
                self._warn(
                    f"{table.name}: not deleted with the tenant, and left out: {listed(shown)};"
                    f" to recover them, pass --into {table.name} with --key or --where"
                )
            table.selected = {key: row for key, row in table.selected.items() if key not in keys}

    def newer_tables(self) -> list[CopiedTable]:
        """Return the tables with a selected row that is newer than the backup."""
        return [
            table
            for table, deleted in self._deleted.items()
            if any(row.is_newer for key, row in deleted.items() if key in table.selected)
        ]

    def record_sources(self) -> None:
        """Set `from_history` of each table, and warn of versions that are older than a backfill."""
        for table, deleted in self._deleted.items():
            unfilled = []
            for key, (row, _, is_from_history, _) in deleted.items():
                if is_from_history and key in table.selected:
                    table.from_history.add(shown := key_text(table.visible_key(key)))
                    if row.changes[0].may_lack_backfill:
                        unfilled.append(shown)
            if unfilled:
                self._warn(
                    f"{table.name}: a backfill may have missed the versions of {listed(unfilled)};"
                    " correct their values, or pass --ignore-history --existing replace"
                )


def _children(table: CopiedTable, reference: Reference, parents: set[str]) -> set[str]:
    """Return the selected rows that belong to some of the selected rows of their parent."""
    rule, parent = reference
    if rule.sets_null or not parents:
        return set()

    def names(of: CopiedTable, path: list[str]) -> dict[str, str]:
        values = ((key, of.value_at(path, key, row.value)) for key, (_, row) in of.selected.items())
        return {key: text(value) for key, value in values if value is not None}

    targets = names(parent, (rule.target_field or KEY).split("."))
    # Another row may have taken over the unique value of a deleted one.
    gone = {*targets.values()} - {name for key, name in targets.items() if key not in parents}
    return {key for key, name in names(table, rule.referring_path).items() if name in gone}


def _has_history_of(table: CopiedTable, deletion: TenantDeletion | None) -> bool:
    if table.history is None or not table.is_overlaid:
        return False
    return deletion is None or table.history.retained_from() <= deletion.start
