"""File builtins, including those for CSV files. Paths are relative to the working directory.

Operating system errors are returned as values: a Map with the key `error`. A path that
leaves its folder is a rejection.
"""

import re
from contextvars import ContextVar
from pathlib import Path

from ..base.key_digest import key_digest
from ..base.text_decoding import TextDecodingError, codec_name, decode_text
from ..context.external_effects import begin_effect
from ..errors import type_error
from ..ops import rejected, text
from ..txn.outcomes.error_values import returned_error
from ..txn.transaction import check_final
from ..validation.codecs import current_codecs
from ..values.string_format import excerpt
from ..values.value_types import Value
from .csv.csv_format import csv_options, with_option
from .csv.csv_records import CSVError
lazy from .csv.csv_reader import read_rows
lazy from .csv.csv_typed_rows import read_typed_rows
lazy from .csv.csv_writer import Dialect, write_rows
lazy from .csv.file_rows import BinaryData, rows_in

Row = dict[str, Value]

_LEADING_PARENTS = re.compile(r"(\.\.[/\\])*(\.\.\Z)?")
_PARENT = re.compile(r"(^|[/\\])\.\. *([/\\]|\Z)")
"""Windows also separates by backslashes, and ignores the spaces after a name."""


SCRATCH_FOLDER: ContextVar[Path | None] = ContextVar("somart_scratch_folder", default=None)
"""Set by a simulation. Files are written there, and then read from there."""


def literal_path(path: str) -> Value:
    """Mark a path that the program spells out in full, and which `confined` therefore accepts."""
    return Path(path)


def confined(path: Value, usage: str) -> Path:
    """Return the path that a builtin is to use. Raises SomaError, with `usage` for a non-String.

    Whichever way a value has come into a path, it can leave the folder before it only with a `..`.
    So that may stand only at the start, and `soma check` keeps clients from choosing the start.
    """
    if isinstance(path, Path):
        return _latest(path)
    if type(path) is not str:
        raise type_error(usage)
    if _PARENT.search(_LEADING_PARENTS.sub("", path, count=1)):
        raise rejected(400, "the name of a file must not leave its folder with '..'")
    return _latest(Path(path))


def _latest(path: Path) -> Path:
    copy = _destination(path)
    return copy if copy != path and copy.exists() else path


def _destination(path: Path) -> Path:
    folder = SCRATCH_FOLDER.get()
    return path if folder is None or path.parent == folder else folder / key_digest(str(path))


def os_message(error: OSError | ValueError) -> str:
    """Return the operating system's message for `error`, with its error number."""
    if isinstance(error, UnicodeError | TextDecodingError):
        return "stream did not contain valid UTF-8"
    if isinstance(error, OSError) and error.errno is not None:
        return f"{error.strerror} (os error {error.errno})"
    return "file name contained an unexpected NUL byte"


def _failure(error: OSError | ValueError) -> Row:
    if isinstance(error, TextDecodingError):
        return returned_error(
            {"error": os_message(error), "line": error.line, "reason": error.reason}
        )
    return returned_error({"error": os_message(error)})


def read_text(path: Path, encoding: str | None = None) -> str:
    """Return the text of a file with its line ends unchanged. Raises OSError or ValueError."""
    return decode_text(path.read_bytes(), encoding, keep_line_ends=True)


def read_file(*args: Value) -> Value:
    """Return a file's text (`read_file(path, encoding)`) or Bytes (`read_file(path, "bytes")`)."""
    path = confined(args[0] if args else None, "read_file(path)")
    form = args[1] if len(args) > 1 else None
    encoding = file_encoding(form)
    try:
        return path.read_bytes() if form == "bytes" else read_text(path, encoding)
    except (OSError, ValueError) as error:
        return _failure(error)


def file_encoding(name: Value) -> str | None:
    """Return the codec that the second argument of `read_file` names, if it names one."""
    if name in (None, "text", "bytes"):
        return None
    try:
        return codec_name(text(name))
    except TextDecodingError:
        raise type_error(f'read_file: {excerpt(name)} is neither "bytes" nor an encoding') from None


def _write(path: Path, content: str | bytes) -> bool | Row:
    try:
        _destination(path).write_bytes(content if isinstance(content, bytes) else content.encode())
    except (OSError, ValueError) as error:
        return _failure(error)
    return True


def write_file(*args: Value) -> Value:
    path = confined(args[0] if len(args) > 1 else None, "write_file(path, content)")
    check_final("write_file")
    begin_effect()
    content = args[1]
    return _write(path, content if type(content) is bytes else text(content))


def read_csv(*args: Value) -> Value:
    """Return the rows of a file: `read_csv(path, options)`. Malformed CSV raises SomaError."""
    path = confined(args[0] if args else None, "read_csv(path)")
    options = csv_options("read_csv", args[1:])
    try:
        data = path.read_bytes()
    except (OSError, ValueError) as error:
        return _failure(error)
    try:
        return read_rows(rows_in(data, options, is_bounded=False)[0], options)
    except BinaryData as error:
        return _failure(error)
    except (CSVError, TextDecodingError) as error:
        raise type_error(f"read_csv: {args[0]}, {with_option(error)}") from None


def typed_read_csv(path: Value, row: str, *rest: Value) -> list[Value]:
    """Evaluate `read_csv(path, Row, options)`. A missing file raises SomaError too."""
    options, row_type = csv_options("read_csv", rest), current_codecs().with_decimals.of(row)
    file = confined(path, "read_csv(path, Row)")
    try:
        rows, _ = rows_in(file.read_bytes(), options, is_bounded=False)
        return read_typed_rows("read_csv", rows, options, row_type)
    except (CSVError, TextDecodingError) as error:
        raise type_error(f"read_csv: {path}, {with_option(error)}") from None
    except (OSError, ValueError) as error:
        raise type_error(f"read_csv: {path}: {_failure(error)['error']}") from None


def write_csv(*args: Value) -> Value:
    """Write rows under a header of all their columns. No rows give an empty file."""
    has_rows = len(args) > 1 and type(args[1]) is list
    path = confined(args[0] if has_rows else None, "write_csv(path, list_of_maps)")
    check_final("write_csv")
    begin_effect()
    return _write(path, write_rows("write_csv", args[1], Dialect()))


def read_files(*args: Value) -> list[Value]:
    """Return up to `count` text files of a directory in name order, as Maps of `path` and
    `content`.
    """
    has_count = len(args) > 1 and type(args[1]) is int
    folder = confined(args[0] if has_count else None, "read_files(dir, count)")
    found: list[Value] = []
    for path in _regular_files(folder):
        if len(found) >= args[1]:
            break
        try:
            found.append({"path": str(path), "content": read_text(path)})
        except TextDecodingError as error:
            if b"\0" not in path.read_bytes():  # binary files are skipped, damaged text is not
                raise type_error(f"read_files: {path}, {error}") from None
        except OSError as error:
            raise type_error(f"read_files: {path}: {os_message(error)}") from None
    return found


def _regular_files(directory: Path) -> list[Path]:
    try:
        return sorted(p for p in directory.iterdir() if p.is_file())
    except OSError, ValueError:
        return []
