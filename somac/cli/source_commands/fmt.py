"""`soma fmt`: formats programs in place in the standard style."""

import sys
from functools import partial
from pathlib import Path

from somart.core.base.text_decoding import encode_like

from ...formatter import format_text
from ...input_files import sources_below
from ...load import decode_source, os_message, read_source
from ..base.atomic_write import write_in_place
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stdout, report_diagnostics

STDIN = "-"


def format_paths(paths: list[str], check: bool) -> int:
    """Run `soma fmt`. Return 1 if a file has an error or, with `--check`, is not formatted."""
    return with_deep_stack(partial(_format_paths, paths, check))


def _format_paths(paths: list[str], check: bool) -> int:
    failed = False
    for path in paths:
        if path == STDIN:
            failed = not _format_input(check) or failed
            continue
        files = list(_files(Path(path)))
        if not files:
            print_error(f"no .cell file in '{path}'")
            failed = True
        for file in files:
            failed = not _format_file(file, check) or failed
    return int(failed)


def _files(path: Path) -> list[Path]:
    """Return `path`, or the project's own `.cell` files under it."""
    return sorted(sources_below(path)) if path.is_dir() else [path]


def _format_file(path: Path, check: bool) -> bool:
    """Format or check one file, and return whether that succeeded."""
    try:
        text = read_source(path)
    except OSError as error:
        print_error(f"cannot read '{path}': {os_message(error)}")
        return False
    formatted = _formatted(text, str(path))
    if formatted is None or formatted == text:
        return formatted is not None
    if check:
        print_stdout(f"{path} is not formatted")
        return False
    try:
        write_in_place(path, formatted)
    except OSError as error:
        print_error(f"cannot write '{path}': {os_message(error)}")
        return False
    print_stdout(f"✓ formatted {path}")
    return True


def _format_input(check: bool) -> bool:
    """Format standard input to standard output."""
    data = sys.stdin.buffer.read()
    try:
        text = decode_source(data)
    except OSError as error:
        print_error(f"cannot read '<stdin>': {os_message(error)}")
        return False
    formatted = _formatted(text, "<stdin>")
    if formatted is None:
        return False
    if check:
        if formatted != text:
            print_stdout("<stdin> is not formatted")
        return formatted == text
    sys.stdout.flush()
    sys.stdout.buffer.write(encode_like(formatted, data))
    sys.stdout.buffer.flush()
    return True


def _formatted(text: str, path: str) -> str | None:
    """Return the formatted source. Print errors and return None if it does not parse."""
    result = format_text(text, path)
    report_diagnostics(result.diagnostics)
    return result.text
