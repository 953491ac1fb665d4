"""`soma access`: prints the access table of a program, or records it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from ...input_files import access_path
from ...verify.access_file import (
    InvalidAccessFile,
    NewerAccessFile,
    file_text,
    line_text,
    read_access_file,
    table_text,
)
from ...verify.access_table import AccessTable
from ..base.atomic_write import write_in_place
from ..base.process_setup import with_deep_stack
from ..base.source_discovery import importing_entry
from ..base.terminal import print_error, print_stderr, print_stdout
from ..pipeline.access_decision import access_table_of
from ..pipeline.compile_pipeline import read


def show_access(path: str, writes: bool) -> int:
    """Run `soma access`, and return the exit code."""
    return with_deep_stack(partial(_show, path, writes))


def _show(path: str, writes: bool) -> int:
    path = importing_entry([path]) or path  # Other modules may use the slots of this one.
    if (unit := read(path)) is None or (table := access_table_of(unit)) is None:
        return 1
    if writes:
        return _record(path, table)
    print_stdout(table_text(table))
    return 0


def _record(program: str, table: AccessTable) -> int:
    path = access_path(program)
    try:
        recorded = read_access_file(program)
    except NewerAccessFile as error:
        print_error(str(error))
        return 1
    except InvalidAccessFile:
        print_stderr(f"note: {path} cannot be read, so review all of its lines")
        recorded = None
    try:
        if recorded is not None:
            write_in_place(path, file_text(table))
        else:
            path.write_text(file_text(table), "utf-8")
    except OSError as error:
        print_error(f"cannot write '{path}': {error.strerror}")
        return 1
    changes = list(_changes(recorded or AccessTable(()), table))
    is_same = recorded is not None and not changes
    outcome = "Nobody's access has changed." if is_same else "Review it, and commit it."
    print_stdout("\n".join([*changes, f"Wrote {path}. {outcome}"]))
    return 0


def _changes(old: AccessTable, new: AccessTable) -> Iterator[str]:
    """Yield the access that is lost, and then that which is gained."""
    yield from (f"- {line_text(line)}" for line in AccessTable(old.beyond(new)).lines())
    yield from (f"+ {line_text(line)}" for line in AccessTable(new.beyond(old)).lines())
