"""`soma import` of a backup: migrates a copy, and brings some of its rows back."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from somart.core.errors import SomaError
from somart.core.node.store_choice import key_file_of
from somart.data_commands.imported_files import references_in
from somart.data_commands.recovered_rows import Outcome
from somart.operator_commands.backup import reason_of
from somart.operator_commands.bus_client import MISUSE, NodeEndpoint

from ...data.export.backup_lines import BackupLines
from ...data.export.backup_rows import BackupRows, Batch
from ...data.export.file_directory import exported_files
from ...data.import_options import ImportOptions
from ...data.recovery.cleared_links import cleared_link_warnings, nullable_links
from ...data.recovery.copied_tables import CopiedTable, copied_tables, key_text, listed
from ...data.recovery.history_overlay import HistoryOverlay
from ...data.recovery.missing_parents import missing_parent_remedies
from ...data.recovery.recovery import Recovery
from ...data.recovery.reused_keys import reject_drawn_keys, reject_taken_tenants
from ...data.recovery.selection import select_rows
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stderr, print_stdout, progress
from ..pipeline.compile_pipeline import compile_in_memory, read_runnable
from .data_copy import migrated_copy
from .import_data import report, send_request, transport


def recover_rows(
    node: NodeEndpoint, options: ImportOptions, program: str, is_dry_run: bool, key: Path | None
) -> int:
    """Recover rows into a node that runs `program`. Return 1 unless all are accepted."""
    if misuse := _misuse(options):
        print_error(misuse)
        return MISUSE
    try:
        return with_deep_stack(partial(_recover, node, options, program, is_dry_run, key))
    except (SomaError, OSError) as error:
        print_error(reason_of(error))
        return 1


def _print_counts(counts: Mapping[str, Counter[Outcome]], existing: str, is_dry_run: bool) -> int:
    """Print the outcomes, and return the exit code."""
    verb = "would recover" if is_dry_run else "recovered"
    if len(counts) > 1:
        for table, outcomes in counts.items():
            print_stdout(f"{table}: {_summary(outcomes)}")
    total = sum(counts.values(), Counter[Outcome]())
    print_stdout(f"{verb} {_summary(total)}")
    if total["kept"] and existing != "replace":
        print_stderr("pass --existing replace to overwrite the newer rows")
    return 1 if total["rejected"] else 0


def _misuse(options: ImportOptions) -> str:
    """Return why the options do not fit a backup, or ""."""
    if options.query or options.fields or options.state or options.last_id:
        return "a backup takes no --query, --field, --state or --last-id: filter it with --where"
    if options.existing not in ("", "keep", "replace") or options.discards_rehearsal:
        return "for a backup, --existing is keep or replace"
    if sum(map(bool, (options.key, options.where, options.tenant))) > 1:
        return "pass only one of --key, --where and --tenant"
    if not (options.into or options.tenant):
        return (
            "name the rows to recover: --into SLOT with --key or --where, or --tenant KEY."
            " For all data, use `soma restore`"
        )
    return ""


def _recover(
    node: NodeEndpoint, options: ImportOptions, program: str, is_dry_run: bool, key: Path | None
) -> int:
    if (unit := read_runnable(program)) is None:
        raise SomaError(f"'{program}' does not compile")
    spec, backup = compile_in_memory(unit), Path(options.source)
    with TemporaryDirectory(prefix="soma-import-") as work, ExitStack() as stack:
        with progress("migrating a copy"):
            app = stack.enter_context(migrated_copy(backup, spec, Path(work), key))
        call = stack.enter_context(transport(node, program if is_dry_run else None, key))
        send, files = partial(send_request, call), Path(work, "files")
        recovery = Recovery(spec, options, files, send, report)
        with progress("selecting rows"):
            all_tables = copied_tables(app)
            if not options.ignores_history:
                overlay = HistoryOverlay(app, send, _warn, has_older_rows=bool(options.tenant))
                overlay.apply(all_tables, recovery.node)
            tables = trio.run(select_rows, app, unit.program, all_tables, options, _warn)
            if not options.accepts_new_ids:
                reject_drawn_keys(app, tables)
            if not options.is_same_tenant:
                reject_taken_tenants(app, unit.program, all_tables, options, send)
            links = trio.run(nullable_links, app, tables)
        _extract_files(backup, key, tables, files)
        with progress("recovering"):
            try:
                recovery.run(tables)
            except SomaError:
                if recovery.counts and not is_dry_run:
                    report("some rows are stored: run the same command again, with --same-tenant")
                raise
        for warning in cleared_link_warnings(links, recovery.outcomes):
            _warn(warning)
        for remedy in missing_parent_remedies(app, tables, recovery.outcomes, send):
            report(remedy)
    if options.tenant or any(table.history for table in tables):
        _print_sources(tables, recovery.outcomes)
    return _print_counts(recovery.counts, options.existing, is_dry_run)


def _print_sources(
    tables: Sequence[CopiedTable], outcomes: Mapping[tuple[str, str], Outcome]
) -> None:
    """Print where the stored rows are from."""
    from_history = from_backup = 0
    for table in tables:
        keys = (key_text(key) for key, _ in table.selected.values())
        stored = [key for key in keys if outcomes[table.name, key] == "stored"]
        older = [key for key in stored if key not in table.from_history]
        from_history += len(stored) - len(older)
        from_backup += len(older)
        if older and table.is_overlaid:
            reason = "since history has no usable deletion"
            _warn(f"{table.name}: as of the backup, {reason}: {listed(older)}")
    print_stdout(f"{from_history:,} from history, {from_backup:,} from the backup")


def _extract_files(
    backup: Path, key: Path | None, tables: Sequence[CopiedTable], directory: Path
) -> None:
    """Write the streamed files of the selected rows. Migrations leave their content as it is."""
    files = references_in([row.value for table in tables for _, row in table.selected.values()])
    if files:
        with backup.open("rb") as lines:
            rows = BackupRows(BackupLines(lines), key_file_of(key))
            with exported_files(directory, rows, [Batch("", {}, [], [], files)], _warn):
                return


def _warn(warning: str) -> None:
    report(f"warning: {warning}")


def _summary(counts: Counter[Outcome]) -> str:
    noun = "row" if counts["stored"] == 1 else "rows"
    return (
        f"{counts['stored']:,} {noun} ({counts['unchanged']:,} already stored,"
        f" {counts['kept']:,} newer kept, {counts['rejected']:,} rejected)"
    )
