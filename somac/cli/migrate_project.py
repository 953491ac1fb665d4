"""`soma migrate --check` without an OLD, in a project that has a schema file."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from somart.core.errors import SomaError

from ..check.storage.migrations import migration_errors
from ..data.findings import NOTHING_COMPARED, MigrationFinding, warning
from ..data.schema_entries import entries_of
from ..data.schema_file import read_schema_file, schema_path
from .compile_pipeline import read_runnable
from .git_revision import checked_out, has_program, is_revision
from .migrate import Form, Report, compare_sources, conclude
from .migrate_baseline import Version, default_baseline, read_version
from .terminal import print_error, print_stdout

_WRITE = "run `soma migrate --write`, and commit what it writes"
_NO_PLAN = warning(
    "nothing was compared for a rolling deploy, because no earlier version is known",
    "pass the deployed revision as OLD",
)


def check_project(main: str, form: Form, require_rolling: bool) -> int:
    """Return 1 if the schema file is stale or a migration is missing. Else compare with HEAD."""
    if (version := read_version(main, is_checked=False)) is None:
        return 1
    try:
        return _check(version, form, require_rolling)
    except (SomaError, OSError) as error:
        print_error(f"cannot check the migration: {error}")
        return 1


def _check(version: Version, form: Form, require_rolling: bool) -> int:
    main, problems = str(version.unit.path), _problems(version)
    if problems and form == "json":
        return conclude(Report(problems, None), form, True, require_rolling)
    for problem in problems:
        print_stdout(f"error: {problem.text}")
        if problem.hint:
            print_stdout(f"  = hint: {problem.hint}")
    if problems or read_runnable(main) is None:
        return 1
    with _earlier_source(main) as old:
        report = compare_sources(str(old), main)
    if report is None or NOTHING_COMPARED not in report.findings:
        return conclude(report, form, True, require_rolling)
    if form == "json":
        return conclude(Report([_NO_PLAN], report.plan), form, True, require_rolling)
    if require_rolling:
        print_stdout(f"warning: {_NO_PLAN.text}\n  = hint: {_NO_PLAN.hint}")
    print_stdout(f"{schema_path(main)} is up to date, and no migration is missing")
    return 0


@contextmanager
def _earlier_source(main: str) -> Iterator[Path]:
    """Yield the program in HEAD, or the program itself if HEAD cannot have been deployed.

    The uncommitted changes may repair a HEAD that lacks a migration, or has two with one number.
    During a merge, HEAD is only one of two previous versions.
    """
    if has_program("HEAD", main) and not is_revision("MERGE_HEAD", main):
        with checked_out("HEAD", main) as path:
            head, committed = read_version(str(path), is_checked=False), read_schema_file(path)
            is_valid = head is not None and not migration_errors(head.program, head.unit.manifest)
            if head and is_valid and (committed is None or head.follows(committed)):
                yield path
                return
    yield Path(main)


def _problems(version: Version) -> list[MigrationFinding]:
    """Return nothing if the file describes the program, or else what `--write` has to do."""
    path, recorded = schema_path(version.unit.path), read_schema_file(version.unit.path)
    if recorded is None:
        return [MigrationFinding("breaks", f"{path} has a merge conflict, or is invalid", _WRITE)]
    if recorded.cells == entries_of(version.schema, version.history):
        return []
    missing = version.missing_since(default_baseline(version).previous)
    problems = [
        MigrationFinding("breaks", f"a migration of '{file.cell}' is missing for {reason}")
        for file in missing.files.values()
        for reason in dict.fromkeys(file.reasons)
    ]
    problems += (MigrationFinding("breaks", x.text, x.remedy) for x in missing.unsettled)
    return [*problems, MigrationFinding("breaks", f"{path} is out of date", _WRITE)]
