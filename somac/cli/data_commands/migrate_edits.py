"""Finds the migrations that were edited after the schema file recorded them."""

from collections.abc import Container, Iterator
from itertools import takewhile
from pathlib import Path

from ...data.findings import MigrationFinding
from ...data.missing_migrations import History, migrations_in
from ...data.schema_file import DRAFT, Digests, SchemaFile, parse_schema_file, schema_path
from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ...load import load
from ...resolve.stored.meaning import migration_digests
from ...resolve.stored.stored_names import stored_names
from .git_revision import checked_out, file_at, revisions_of


class MigrationEdits:
    """Compares the migrations of a valid program with a schema file.

    `findings` reports each edited one. `digests` is what the file should record now, which for an
    edited migration is the digest that it has had. The `rewritten` files are new migrations.
    """

    def __init__(
        self, program: Program, recorded: SchemaFile | None, rewritten: Container[Path] = ()
    ) -> None:
        self._main = program.source.path
        self._path = schema_path(self._main)
        # Another branch's migration may have taken the number of a deleted one.
        if recorded is None or recorded.lacking_migration(History(program)):
            recorded = SchemaFile()
        self._recorded = recorded
        self.findings: list[MigrationFinding] = []
        self.digests: Digests = {}
        for path, cell, migration in _unheld_migrations(program):
            accepted = _digests_of(program, cell, migration)
            if not accepted:  # it was emptied
                continue
            digest = accepted[0]
            is_new = migration.holes or Path(migration.span.source.path).resolve() in rewritten
            earlier = DRAFT if is_new else self._earlier_digest(path, migration)
            if earlier != DRAFT and earlier not in accepted:
                self.findings.append(self._finding(cell, migration, digest, earlier))
                digest = earlier
            self.digests.setdefault(path, {})[str(migration.number)] = digest

    def drafts(self) -> Iterator[MigrationFinding]:
        """Yield the migrations whose first finished text only git's history has."""
        for path, digests in self._recorded.digests.items():
            for number, digest in digests.items():
                if digest == DRAFT:
                    text = (
                        f"migration {number} of '{path}' was recorded with a `todo`, so only a"
                        " full clone can show whether it was edited since"
                    )
                    hint = "run `soma migrate --write` there, and commit what it writes"
                    yield MigrationFinding("breaks", text, hint)

    def _earlier_digest(self, path: str, migration: n.Migration) -> str:
        """Return the digest with which a migration may have run, or `DRAFT` if none is known."""
        digest = self._recorded.digests.get(path, {}).get(str(migration.number))
        if digest == DRAFT:
            return self._committed_digest(path, migration)
        return digest or DRAFT

    def _committed_digest(self, path: str, migration: n.Migration) -> str:
        """Return the digest of a draft as it was completed in the commit of the schema file."""
        commit = next(iter(revisions_of(self._path)), None)
        if commit is None or parse_schema_file(file_at(commit, self._path) or "") != self._recorded:
            return DRAFT
        source = migration.span.source
        if file_at(commit, Path(source.path)) in (None, source.text):
            return DRAFT
        with checked_out(commit, self._main) as main:
            program = load(main).program
        if program is not None:
            for owner, cell, committed in migrations_in(program):
                if (owner, committed.number) == (path, migration.number) and not committed.hold:
                    return next(iter(_digests_of(program, cell, committed)), DRAFT)
        return DRAFT

    def _finding(
        self, cell: n.Cell, migration: n.Migration, digest: str, earlier: str
    ) -> MigrationFinding:
        text = (
            f"migration {migration.number} of '{cell.name}' in {migration.span.source.path} was"
            " edited, so the program does not start where it has run"
        )
        hint = (
            "restore it, and make the change in a new migration; or, to leave the migrated rows as"
            f' they are, mark it `[same("{digest}", "{earlier}")]`. If it has run nowhere, delete'
            f" its entry from `digests` in {self._path}, and run `soma migrate --write`"
        )
        return MigrationFinding("breaks", text, hint)


def _unheld_migrations(program: Program) -> Iterator[tuple[str, n.Cell, n.Migration]]:
    """Yield the migrations that can run, each with its cell and the stored path of that."""
    for cell in program.all_cells:
        for migration in takewhile(lambda x: not x.hold, sections(cell, n.Migration)):
            yield stored_names(program).path(cell), cell, migration


def _digests_of(program: Program, cell: n.Cell, migration: n.Migration) -> list[str]:
    return [DRAFT] if migration.holes else migration_digests(program, cell, migration)
