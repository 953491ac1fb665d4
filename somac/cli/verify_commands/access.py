"""`soma access`: prints or records the access table of a program, or checks its record."""

from collections.abc import Callable
from functools import partial

from ...frontend.base.gc_pause import gc_paused
from ...input_files import access_path
from ...properties.data_rules import as_verified
from ...verify.access_table.comparison import changes_since
from ...verify.access_table.table_file import (
    WRITE_COMMAND,
    InvalidAccessFile,
    NewerAccessFile,
    file_text,
    read_access_file,
    table_text,
)
from ...verify.model_checker.results.findings import Finding
from ...verify.verdicts.access_verdict import AccessReview
from ..base.atomic_write import write_in_place
from ..base.process_setup import with_deep_stack
from ..base.source_discovery import importing_entry
from ..base.terminal import print_error, print_stderr, print_stdout, progress
from ..pipeline.access_decision import access_table_of, passes_check
from ..pipeline.compile_pipeline import CompilationUnit, read


def show_access(path: str, writes: bool, checks: bool) -> int:
    """Run `soma access`, and return the exit code."""
    if writes and checks:
        print_error("`--check` compares the access file, and `--write` replaces it: choose one")
        return 2
    return with_deep_stack(partial(_run, path, _check if checks else _record if writes else _show))


@gc_paused()
def _run(path: str, command: Callable[[CompilationUnit], int]) -> int:
    unit = read(importing_entry([path]) or path)  # Other modules may use the slots of this one.
    return command(unit) if unit and passes_check(unit) else 1


def _show(unit: CompilationUnit) -> int:
    print_stdout(table_text(access_table_of(unit)))
    return 0


def _check(unit: CompilationUnit) -> int:
    review = AccessReview(as_verified(unit.program))
    with progress("comparing access"):
        review.decide(unit.manifest)
    if not (findings := review.findings()):
        print_error(f"{access_path(unit.path)} does not exist; record it with `{WRITE_COMMAND}`")
        return 1
    for finding in findings:
        print_stdout("\n".join(_lines(finding)))
    for note in review.notes:
        print_stdout(f"note: {note}")
    return int(any(finding.status == "fail" for finding in findings))


def _lines(finding: Finding) -> list[str]:
    if finding.status == "pass":
        return [f"✓ {finding.prop}: {finding.sentence}"]
    span = finding.location
    where = [f"{span.source.path}:{span.line}"] if span else []
    details = [*where, *finding.steps, *(f"{label}: {text}" for label, text in finding.remarks)]
    mark = "✗" if finding.status == "fail" else "⚠"
    return [f"{mark} {finding.sentence}", *(f"    {line}" for line in details)]


def _record(unit: CompilationUnit) -> int:
    path, table = access_path(unit.path), access_table_of(unit)
    try:
        recorded = read_access_file(unit.path)
    except NewerAccessFile as error:
        print_error(str(error))
        return 1
    except InvalidAccessFile:
        print_stderr(f"note: {path} cannot be read, so review all of its lines")
        recorded = None
    outcome = "Review it, and commit it."
    if recorded is not None:
        with progress("comparing access"):
            changes = changes_since(recorded, table, unit.program, unit.manifest)
        for change in changes:
            details = (f"    {label}: {text}" for label, text in change.details)
            print_stdout("\n".join([change.sentence, *details]))
        outcome = outcome if changes else "Nobody's access has changed."
    try:
        if recorded is not None:
            write_in_place(path, file_text(table))
        else:
            path.write_text(file_text(table), "utf-8")
    except OSError as error:
        print_error(f"cannot write '{path}': {error.strerror}")
        return 1
    print_stdout(f"Wrote {path}. {outcome}")
    return 0
