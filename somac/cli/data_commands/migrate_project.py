"""`soma migrate --check` without an OLD, in a project that has a schema file."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from somart.core.errors import SomaError
from somart.core.schema.model import schema_of

from ...check.storage.migrations import migration_errors
from ...data.findings import NOTHING_COMPARED, MigrationFinding, warning
from ...data.missing_migrations import History, migrations_in
from ...data.schema_entries import entries_of
from ...data.schema_file import read_schema_file, schema_path
from ...frontend.base.gc_pause import gc_paused
from ...input_files import INSTALLED, changed_paths
from ..base.terminal import print_error, print_stderr, print_stdout
from ..pipeline.compile_pipeline import CompilationUnit, runnable
from .git_revision import checked_out, has_program, is_revision, is_shallow
from .migrate import Form, Report, compare_units, conclude
from .migrate_baseline import Version, default_baseline, read_unit, version_of
from .migrate_edits import MigrationEdits

_WRITE = "run `soma migrate --write`, and commit what it writes"
_NO_PLAN = warning(
    "nothing was compared for a rolling deploy, because no earlier version is known",
    "pass the deployed revision as OLD",
)


@gc_paused()
def check_project(main: str, form: Form, require_rolling: bool) -> int:
    """Return 1 if the schema file is stale, or a migration is missing or was edited.

    Otherwise compare with HEAD.
    """
    if (unit := read_unit(main)) is None:
        return 1
    try:
        return _check(unit, form, require_rolling)
    except (SomaError, OSError) as error:
        print_error(f"cannot check the migration: {error}")
        return 1


def _check(unit: CompilationUnit, form: Form, require_rolling: bool) -> int:
    problems = []
    if not _is_recorded(unit):
        if (version := version_of(unit, is_checked=False)) is None:
            return 1
        problems = _problems(version)
    if not (problems or unit.errors):
        edits = MigrationEdits(unit.program, read_schema_file(unit.path))
        drafts = list(edits.drafts())
        problems = edits.findings or (drafts if drafts and is_shallow(unit.path) else [])
        if not problems:
            for draft in drafts:
                print_stderr(f"warning: {draft.text}: {draft.hint}")
    if problems and form == "json":
        return conclude(Report(problems, None), form, True, require_rolling)
    for problem in problems:
        print_stdout(f"error: {problem.text}")
        if problem.hint:
            print_stdout(f"  = hint: {problem.hint}")
    if problems or runnable(unit) is None:
        return 1
    with _earlier_version(unit) as old:
        report = compare_units(old, unit)
    if NOTHING_COMPARED not in report.findings:
        return conclude(report, form, True, require_rolling)
    if form == "json":
        return conclude(Report([_NO_PLAN], report.plan), form, True, require_rolling)
    if require_rolling:
        print_stdout(f"warning: {_NO_PLAN.text}\n  = hint: {_NO_PLAN.hint}")
    print_stdout(f"{schema_path(unit.path)} is up to date, and no migration is missing")
    return 0


def _is_recorded(unit: CompilationUnit) -> bool:
    """Return whether a program can run and has the schema in its schema file.

    Only otherwise must it also be compiled without its migrations, which may not fit it.
    """
    if (recorded := read_schema_file(unit.path)) is None or unit.errors:
        return False
    return recorded.cells == entries_of(schema_of(unit.spec), History(unit.program))


@contextmanager
def _earlier_version(unit: CompilationUnit) -> Iterator[CompilationUnit]:
    """Yield the program in HEAD, or the program itself if HEAD cannot have been deployed.

    The uncommitted changes may repair a HEAD that lacks a migration, or has two with one number.
    During a merge, HEAD is only one of two previous versions.
    """
    main = str(unit.path)
    if has_program("HEAD", main) and not is_revision("MERGE_HEAD", main):
        with checked_out("HEAD", main) as path:
            head = None if _is_copy(path, unit) else read_unit(str(path), copy_of=main)
            if head is not None and _is_deployable(head):
                yield head
                return
    yield unit


def _is_copy(main: Path, unit: CompilationUnit) -> bool:
    """Return whether the program at `main` has the same inputs as `unit`."""
    moved = {
        str(main.parent / os.path.relpath(path, unit.path.parent)): digest
        for path, digest in unit.program.inputs.items()
        if not path.startswith(INSTALLED)
    }
    return not changed_paths(moved)


def _is_deployable(head: CompilationUnit) -> bool:
    if _is_recorded(head):
        return True
    version = version_of(head, is_checked=False)
    if version is None or migration_errors(head.program, head.manifest):
        return False
    committed = read_schema_file(head.path)
    return committed is None or version.follows(committed)


def _problems(version: Version) -> list[MigrationFinding]:
    """Return nothing if the file describes the program, or else what `--write` has to do."""
    path, recorded = schema_path(version.unit.path), read_schema_file(version.unit.path)
    if recorded is None:
        numbers = [(cell, x.number) for cell, _, x in migrations_in(version.program)]
        if len(set(numbers)) < len(numbers):  # the compiler's error explains that conflict
            return []
        return [MigrationFinding("breaks", f"{path} has a merge conflict, or is invalid", _WRITE)]
    if recorded.cells == entries_of(version.schema, version.history):
        return []
    missing = version.missing_since(default_baseline(version).previous)
    problems = [
        MigrationFinding("breaks", f"a migration of '{file.cell}' is missing for {reason}")
        for file in missing.files.values()
        for reason in dict.fromkeys(file.reasons)
    ]
    problems += (MigrationFinding("breaks", x.text, x.hint) for x in missing.unsettled)
    return [*problems, MigrationFinding("breaks", f"{path} is out of date", _WRITE)]
