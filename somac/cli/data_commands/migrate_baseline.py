"""Finds the version that `soma migrate` compares a program with (design/schemas.md)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, reduce
from pathlib import Path
from typing import NamedTuple

from somart.core.errors import SomaError
from somart.core.schema.model import Schema, schema_of
lazy from somart.core.txn.program import ProgramSpec

from ...data.missing_migrations import History, MissingMigrations, Previous, migrations_in
from ...data.schema_entries import entries_of, schema_from
from ...data.schema_file import SchemaFile, parse_schema_file, read_schema_file, schema_path
from ...frontend import nodes as n
from ...frontend.ast_walk import rewrite
from ...frontend.base.gc_pause import gc_paused
from ...frontend.linking.import_paths import MIGRATIONS
from ...frontend.parser import ParseResult, parse
from ...frontend.program import Program
from ...frontend.source import Source
from ...load import load
from ..base.terminal import print_error, report_diagnostics
from ..pipeline.compile_pipeline import CompilationUnit, compile_for_schema, read
from ..pipeline.program_store import ProgramStore
from .git_revision import checked_out, file_at, has_program, revisions_of
from .migrate import is_same_version


@dataclass(frozen=True)
class Version:
    """A program. `spec` lacks its migrations, which may not fit it until the next is written.

    It only declares the program's data. It cannot run, and may lack the indexes.
    """

    unit: CompilationUnit
    spec: ProgramSpec

    @property
    def program(self) -> Program:
        return self.unit.program

    @cached_property
    def history(self) -> History:
        return History(self.program)

    @cached_property
    def schema(self) -> Schema:
        return schema_of(self.spec)

    def missing_since(
        self,
        previous: Previous,
        forced: Collection[str] = (),
        ignored: Collection[Source] = (),
        backfill: Sequence[str] = (),
    ) -> MissingMigrations:
        return MissingMigrations(previous, self.schema, self.program, forced, ignored, backfill)

    def follows(self, recorded: SchemaFile) -> bool:
        """Return whether it has every migration that the data of a recorded version needs."""
        if recorded.lacking_migration(self.history):
            return False
        missing = self.missing_since(Previous(schema_from(recorded.cells), is_recorded=True))
        return not (missing.files or missing.unsettled)


class Baseline(NamedTuple):
    """The `previous` version, and the `recorded` one that is the same or precedes it.

    If it `is_itself`, the previous version is the program, and no schema file says more.
    """

    previous: Previous
    recorded: SchemaFile | None = None
    is_itself: bool = False


def read_version(path: str, is_checked: bool) -> Version | None:
    """Return a program, or print its errors outside its migrations and return None."""
    unit = read_unit(path)
    return None if unit is None else version_of(unit, is_checked)


def read_unit(path: str, copy_of: str = "") -> CompilationUnit | None:
    """Load a program, or print its errors and the conflicts in its migrations and return None."""
    if (unit := read(path, store=ProgramStore(copy_of or path))) is None:
        _explain_conflicts(Path(path).parent / MIGRATIONS)
    return unit


@gc_paused()
def version_of(unit: CompilationUnit, is_checked: bool) -> Version | None:
    """Do what `read_version` does for a loaded program."""
    stripped = unit
    if any(migrations_in(unit.program)):
        loaded = load(unit.path, parser=_parse_without_migrations)
        if report_diagnostics(loaded.diagnostics) or loaded.program is None:
            return None
        stripped = replace(unit, program=loaded.program)
    if is_checked and report_diagnostics(stripped.errors):
        return None
    return Version(unit, compile_for_schema(stripped))


def _explain_conflicts(folder: Path) -> None:
    for file in sorted(folder.glob("*.cell")):
        if file.is_file() and b"\n>>>>>>> " in file.read_bytes():
            print_error(
                f"two branches have written {file}: keep only the version that has run anywhere,"
                " and run `soma migrate --write`"
            )


def _parse_without_migrations(source: Source) -> ParseResult:
    def stripped(node: n.Node) -> n.Node:
        if isinstance(node, n.Module) and node.migrations:
            return n.Module((), (), span=node.span)
        if isinstance(node, n.Cell):
            parts = (part for part in node.sections if not isinstance(part, n.Migration))
            return replace(node, sections=tuple(parts))
        return node

    parsed = parse(source)
    return ParseResult(parsed.module and rewrite(parsed.module, stripped), parsed.diagnostics)


def source_baseline(old: Version, new: Version) -> Baseline:
    """Return the baseline that the source of an earlier version gives."""
    files = {Path(source.path).resolve() for source in old.program.migration_files}
    shared = [x.path for x in new.program.migration_files if Path(x.path).resolve() in files]
    previous = Previous(
        replace(old.schema, migrations=old.history.numbers), shared, program=old.program
    )
    return Baseline(previous, is_itself=is_same_version(old.program, new.program))


def default_baseline(new: Version, replaces: bool = False) -> Baseline:
    """Return the baseline without an OLD. It `replaces` what is not committed. Raises SomaError.

    The schema file lags behind compatible edits, and HEAD may lack a migration. HEAD is therefore
    the baseline only if it has all migrations that the file calls for.
    """
    main, working = str(new.unit.path), read_schema_file(new.unit.path)
    recorded = next((x for x in _recorded_versions(new, replaces) if _precedes(x, new)), None)
    head, lacking = None, working.lacking_migration(new.history) if working else ""
    if has_head := has_program("HEAD", main):
        with checked_out("HEAD", main) as path:
            unit = read_unit(str(path), copy_of=main)
            head = None if unit is None else version_of(unit, is_checked=False)
    if head is not None:
        committed = SchemaFile(entries_of(head.schema, head.history))
        if lost := committed.lacking_migration(new.history):
            lacking = lost
        elif recorded is None:
            return source_baseline(head, new)
        elif head.follows(recorded):
            previous = source_baseline(head, new).previous
            return Baseline(previous._replace(is_recorded=True), recorded)
    if recorded is None and not (lacking or replaces):
        recorded = working  # it has an unfinished migration, but nothing earlier is known
    if recorded is not None:
        return Baseline(Previous(schema_from(recorded.cells), is_recorded=True), recorded)
    if lacking:
        raise SomaError(
            f"the previous version has {lacking}, which the program lacks: restore it if it has run"
            " anywhere, or else pass a version without it as OLD"
        )
    if has_head or replaces or schema_path(main).exists():
        raise SomaError("the previous version cannot be read: pass it as OLD")
    return source_baseline(new, new)


def _recorded_versions(new: Version, replaces: bool) -> Iterator[SchemaFile]:
    """Yield the versions of the schema file, the latest first."""
    path = schema_path(new.unit.path)
    if not path.exists():
        return
    if not replaces and (working := read_schema_file(new.unit.path)):
        yield working
    sides = (_file_at(stage, path) for stage in (":2", ":3"))  # those of a merge conflict
    if usable := [side for side in sides if side and _precedes(side, new)]:
        yield reduce(SchemaFile.with_entries_of, usable)
    yield from filter(None, (_file_at(revision, path) for revision in revisions_of(path)))


def _file_at(revision: str, path: Path) -> SchemaFile | None:
    return parse_schema_file(file_at(revision, path) or "")


def _precedes(recorded: SchemaFile, new: Version) -> bool:
    """Return whether a program has all recorded migrations, and none is still to be written."""
    for path, _, migration in migrations_in(new.program):
        cell = recorded.cells.get(path)
        if migration.holes and cell and migration.number <= cell.migrations:
            return False
    return not recorded.lacking_migration(new.history)
