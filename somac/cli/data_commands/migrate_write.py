"""`soma migrate --write`: writes the migrations that a changed program needs, and its schema."""

import os
from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

from somart.core.backends.placement import SCHEMA
from somart.core.errors import SomaError
from somart.core.migrations.history import Fence
from somart.core.model.slot_properties import SlotRules
from somart.core.schema.comparison import differences
from somart.core.schema.difference import Difference
from somart.core.schema.migrated import PendingMigrations
from somart.core.schema.model import KEY, SLOT, Schema, decode_record, schema_of
lazy from somart.core.node.database_url import DatabaseUrl
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.operator_commands.bus_client import NodeEndpoint

from ...check import check
from ...check.names.visibility import use_edit
from ...data.field_changes import removals
from ...data.findings import NOTHING_COMPARED, finding_of
from ...data.missing_migrations import Previous, migrations_in
from ...data.removals import JOB, Removal, removable_names, removals_between
from ...data.schema_entries import entries_of, schema_from
from ...data.schema_file import Digests, SchemaFile, read_schema_file, schema_path
from ...frontend import nodes as n
from ...frontend.diagnostics import Severity
from ...frontend.linking.import_paths import MIGRATIONS, Root, use_text
from ...frontend.linking.migration_files import as_written
from ...frontend.program import Program
from ...frontend.source import Source
from ...frontend.text_edits import apply_edits
from ...load import load
from ..base.atomic_write import write_in_place
from ..base.terminal import print_error, print_stdout, report_diagnostics
from ..pipeline.compile_pipeline import CompilationUnit
from ..pipeline.module_cache import load_incrementally
from .data_copy import copy_data
from .migrate import is_source_file
from .migrate_baseline import Baseline, Version, default_baseline, read_version, source_baseline
from .migrate_edits import MigrationEdits
from .migrate_removals import ask_about_jobs
lazy from ...data.migration_file import MigrationFile


def write_migrations(
    old: Path | NodeEndpoint | DatabaseUrl | None,
    new: str,
    key_file: Path | None,
    forced: Sequence[str],
    replaces: bool,
    backfill: Sequence[str] = (),
) -> int:
    """Write the migrations from `old` to `new`. Return 1 if an error or a breaking change remains.

    A file that has a `todo` cannot have run, so it is written again if it is out of date. With
    `replaces`, so is each one that `old` lacks.
    """
    if (version := read_version(new, is_checked=True)) is None:
        return 1
    try:
        baseline = _baseline(old, version, key_file, replaces)
        return 1 if baseline is None else _write(baseline, version, forced, replaces, backfill)
    except (SomaError, OSError) as error:
        print_error(f"cannot write the migration: {error}")
        return 1


def _write(
    baseline: Baseline,
    version: Version,
    forced: Sequence[str],
    replaces: bool,
    backfill: Sequence[str],
) -> int:
    previous, program, schema = baseline.previous, version.program, version.schema
    working = read_schema_file(version.unit.path)
    _check_request(previous.schema, schema, program, forced)
    missing = version.missing_since(previous, forced, (), backfill)
    outdated = _outdated(previous, schema, program, missing.files, replaces)
    if outdated:
        missing = version.missing_since(previous, forced, outdated, backfill)
    ask_about_jobs(missing, program, previous.program)
    changed = _save(program, missing.files.values(), outdated)
    unsettled, misfits = missing.unsettled, []
    is_checked = not (changed or any(migrations_in(program)))  # `read_version` leaves those out
    if (finished := program if is_checked else _checked(version.unit)) is not None:
        version = Version(replace(version.unit, program=finished), version.spec)
        misfits = _misfits(version, previous.schema)
        unsettled = _with_migrations(version, previous.schema, unsettled) + misfits
        if not (changed or unsettled):
            print_stdout("nothing to write: no change needs a further migration")
        _print_files(finished, previous.schema, changed)
    for difference in unsettled:
        print_stdout(f"breaks: {as_written(difference.text)}\n  = hint: {difference.hint}")
    if finished is None:
        return 1
    if baseline.is_itself and not changed:
        hint = "if data was stored by an earlier version, pass that revision or the data as OLD"
        print_stdout(f"warning: {NOTHING_COMPARED.text}\n  = hint: {hint}")
    recorded = baseline.recorded
    # A file that records a replaced or deleted migration says nothing about stored data.
    if working and not (recorded or outdated or working.lacking_migration(version.history)):
        recorded = working
    if recorded and (misfits or not version.follows(recorded)):
        _explain_kept_file(schema_path(version.unit.path))
        return int(bool(unsettled))
    edits = MigrationEdits(finished, working, {path.resolve() for path in changed})
    for finding in edits.findings:
        print_stdout(f"breaks: {finding.text}\n  = hint: {finding.hint}")
    is_answered = _record_schema(previous.schema, recorded, working, version, edits.digests)
    return int(bool(unsettled or edits.findings) or not is_answered)


# --- the two versions -----------------------------------------------------------------------------


def _baseline(
    old: Path | NodeEndpoint | DatabaseUrl | None, new: Version, key: Path | None, replaces: bool
) -> Baseline | None:
    """Return the previous version, or print the errors in its source and return None."""
    if old is None:
        return default_baseline(new, replaces)
    if not (isinstance(old, Path) and is_source_file(old)):
        return Baseline(Previous(_stored_schema(old, new.spec, key)))
    source = read_version(str(old), is_checked=False)
    return None if source is None else source_baseline(source, new)


def _stored_schema(
    data: Path | NodeEndpoint | DatabaseUrl, spec: ProgramSpec, key: Path | None
) -> Schema:
    with TemporaryDirectory(prefix="soma-migrate-") as work:
        engine = copy_data(data, spec, Path(work), key).open()
        try:
            table = engine.table(SCHEMA, SlotRules(persistent=True))
            engine.open()
            entry = engine.hints().get(table, KEY)
        finally:
            engine.close()
    if entry is None:
        raise SomaError("the data has no stored schema: pass the source of its program")
    return decode_record(entry.value).schemas[0]


def _check_request(old: Schema, new: Schema, program: Program, forced: Sequence[str]) -> None:
    """Raise SomaError if no file can be written for these versions."""
    last = {path: migration.number for path, _, migration in migrations_in(program)}
    for path, number in old.migrations.items():
        if path in new.cells and number > last.get(path, 0):
            raise SomaError(
                f"OLD has migration {number} of {path}, which NEW lacks: restore its file and"
                f" `use {MIGRATIONS}`, or merge the branch that has it"
            )
    slots = (table for name, table in new.tables.items() if name in old.tables)
    kept = [table for table in slots if table.kind == SLOT and table.kept]
    stored = {*table.spellings for table in kept}
    for name in (name for name in forced if name not in stored):
        raise SomaError(f"'{name}' is not a persistent slot of both versions")


# --- files ----------------------------------------------------------------------------------------


def _outdated(
    old: Previous, new: Schema, program: Program, changed: Collection[str], replaces: bool
) -> list[Source]:
    """Return the files to write again. `changed` are the cells whose migrations do not suffice."""
    outdated: dict[Source, str] = {}
    for path, _, migration in migrations_in(program):
        drops = (step.stored for step in migration.steps if isinstance(step, n.Drop))
        is_stale = path in changed or any(f"{path}.{name}" in new.tables for name in drops)
        is_new = migration.number > old.schema.migrations.get(path, 0)
        # Only a version from before a migration has what it takes to write that again.
        is_unfinished = migration.holes and (is_new or migration.span.source.path in old.shared)
        if path in outdated.values() or (replaces and is_new) or (is_unfinished and is_stale):
            if not migration.cell:
                raise SomaError(f"migration {migration.number} of {path} is not in its own file")
            outdated[migration.span.source] = path
    return list(outdated)


def _save(
    program: Program, files: Collection[MigrationFile], outdated: Sequence[Source]
) -> list[Path]:
    """Write some files in place of others, which are kept. Return the paths that have changed."""
    main = Path(program.source.path)
    folders = sorted(Path(source.path).parent for source in program.migration_files)
    folder = next(iter(folders), main.parent / MIGRATIONS)
    texts = {folder / file.name: file.text() for file in files}
    imported = {Path(source.path) for source in program.sources}
    if not folders and (strangers := sorted({*folder.glob("*.cell")} - imported)):
        problem = (
            f"{main} does not import {strangers[0]}: add `use {MIGRATIONS}`, or move that file"
        )
        if texts:
            raise SomaError(problem)
        print_stdout(f"warning: {problem}")
    replaced = [Path(old.path) for old in outdated if texts.get(Path(old.path)) != old.text]
    for path in replaced:
        names = (Path(f"{path}.orig{at or ''}") for at in count())
        kept = path.rename(next(name for name in names if not name.exists()))
        print_stdout(f"moved {path} to {kept}: copy what you wrote in it, and delete it")
    written = [path for path in texts if path in replaced or path not in imported]
    for path in written:
        folder.mkdir(exist_ok=True)
        with path.open("x", encoding="utf-8", newline="\n") as file:
            file.write(texts[path])
        print_stdout(f"wrote {path}")
    if written:
        _import(program, written)
    return [*replaced, *written]


def _import(program: Program, files: Sequence[Path]) -> None:
    """Add a `use` to the main file for those that the program does not load."""
    main = Path(program.source.path)
    loaded = {os.path.normpath(file) for file in load(main).files}
    missing = [file for file in files if os.path.normpath(file) not in loaded]
    if missing:
        targets = missing if program.migration_files else [missing[0].parent]
        module, root = program.modules[0], Root(main.parent)
        lines = "\n".join(use_text(module, str(target), root) for target in targets)
        write_in_place(main, apply_edits(program.source.text, [use_edit(module, lines)]))
        print_stdout(f"added `{lines}` to {main}")


# --- the result -----------------------------------------------------------------------------------


def _checked(unit: CompilationUnit) -> Program | None:
    """Return the program as it is now, or print its errors outside unfinished files."""
    loaded = load_incrementally(str(unit.path))
    if report_diagnostics(loaded.diagnostics) or loaded.program is None:
        return None
    unfinished = {x.span.source for _, _, x in migrations_in(loaded.program) if x.holes}
    diagnostics = check(loaded.program, unit.manifest, warns=False)
    errors = (d for d in diagnostics if d.severity is Severity.ERROR)
    if report_diagnostics(
        error for error in errors if not (error.span and error.span.source in unfinished)
    ):
        return None
    return loaded.program


def _with_migrations(
    version: Version, old: Schema, unsettled: list[Difference]
) -> list[Difference]:
    """Return what remains of some differences, given that runs follow the migrations of rows."""
    if not (unsettled and any(table.workflow for table in old.tables.values())):
        return unsettled
    remaining = {x.text for x in differences(old, schema_of(version.unit.spec))}
    return [difference for difference in unsettled if difference.text in remaining]


def _misfits(version: Version, old: Schema) -> list[Difference]:
    """Return the rows of `old` that the pending migrations do not expect, as after a merge."""
    migrations = [(path, migration) for path, _, migration in migrations_in(version.program)]
    is_pending = any(x.number > old.migrations.get(path, 0) for path, x in migrations)
    if not is_pending or any(migration.holes for _, migration in migrations):
        return []
    spec = version.unit.spec
    new = schema_of(spec)
    last = {path: old.migrations.get(path, 0) for path in new.migrations}
    fences = {path: Fence(number, number, number) for path, number in last.items()}
    misfits = PendingMigrations(spec, new, fences).remaining(old, [], is_new=True)
    return [x for x in misfits if finding_of(old, new, x).weight == "breaks"]


def _print_files(program: Program, old: Schema, changed: Collection[Path]) -> None:
    """Print what the new files remove, or else those that `old` lacks, and each `todo`."""
    written, has_kept = {path.resolve() for path in changed}, False
    for path, cell, migration in migrations_in(program):
        file = migration.span.source.path
        is_kept = not changed and migration.cell and migration.number > old.migrations.get(path, 0)
        if is_kept:
            print_stdout(f"kept {file}, which OLD lacks")
            has_kept = True
        if is_kept or Path(file).resolve() in written:
            for removal in removals(program, cell, migration):
                print_stdout(f"removes: {removal}")
        for hole in migration.holes:
            print_stdout(f"to do: {file}:{hole.span.line}: {hole.text}")
    if has_kept:
        print_stdout("  = hint: if these files have run nowhere, `--replace` writes them again")


# --- the schema file ------------------------------------------------------------------------------


def _explain_kept_file(path: Path) -> None:
    print_stdout(f"kept {path}, because the data of its version would not fit")
    print_stdout(
        "  = hint: settle what `soma migrate --check` reports; if no such data exists, delete the"
        " file and run `soma migrate --write` again"
    )


def _record_schema(
    previous: Schema,
    recorded: SchemaFile | None,
    working: SchemaFile | None,
    version: Version,
    digests: Digests,
) -> bool:
    """Update the `working` file. Return False if the user must first say what was renamed."""
    path = schema_path(version.unit.path)
    removed = (recorded.removed if recorded else {}) | (working.removed if working else {})
    earlier = [previous, *([schema_from(recorded.cells)] if recorded else [])]
    gone = {x.name: x for old in earlier for x in removals_between(old, version.schema)}
    for removal in gone.values():  # the migration has asked already
        if removal.kind != JOB and removal.table in version.history.dropped:
            removed[removal.name] = removal.kind
    unclear = [x for x in gone.values() if x.heir and x.name not in removed]
    for removal in unclear:
        _ask_about(removal, path)
    if unclear and path.exists():
        return False
    for removal in gone.values():
        if removal.name not in removed and not removal.heir:
            print_stdout(f"removes: {removal}; the program does not start while it has rows")
            removed[removal.name] = removal.kind
    declared = removable_names(version.schema) - gone.keys()
    removed = {name: kind for name, kind in removed.items() if name not in declared}
    content = SchemaFile(entries_of(version.schema, version.history), removed, digests)
    if content != working:
        path.touch()
        write_in_place(path, content.text())
        print_stdout(f"recorded the schema in {path}")
    return not unclear


def _ask_about(removal: Removal, path: Path) -> None:
    """Print the question whether a removal is a rename, which the user has to answer."""
    print_stdout(f"breaks: {removal} was removed, and '{removal.heir}' is new")
    print_stdout(
        f"  = hint: if it was renamed, declare `[was {removal.name.rpartition('.')[2]}]`; or else"
        f' add `"{removal.name}" = "{removal.kind}"` below `[removed]` in {path}'
    )
