"""Files and CSV (builtins §11). Paths are relative to the working directory.

Failures of the operating system are values: a Map with the entry `error`.
"""

from __future__ import annotations

from pathlib import Path

from ..errors import type_error
from ..txn.transaction import check_final
from ..values.string_format import text
from ..values.value_types import Value
from .csv_format import csv_of, decode_csv_bytes, rows_of

Row = dict[str, Value]


def os_message(error: OSError | ValueError) -> str:
    """The message of the operating system, with its number."""
    if isinstance(error, UnicodeError):
        return "stream did not contain valid UTF-8"
    if isinstance(error, OSError) and error.errno is not None:
        return f"{error.strerror} (os error {error.errno})"
    return "file name contained an unexpected NUL byte"


def _failure(error: OSError | ValueError) -> Row:
    return {"error": os_message(error)}


def read_text(path: str) -> str:
    """The content of a UTF-8 file, line ends as they are. Raises OSError or ValueError."""
    return Path(path).read_bytes().decode()


def read_file(*args: Value) -> Value:
    """`read_file(path)` is the text of a file, `read_file(path, "bytes")` what is in it."""
    if not args or type(args[0]) is not str:
        raise type_error("read_file(path)")
    try:
        return Path(args[0]).read_bytes() if args[1:2] == ("bytes",) else read_text(args[0])
    except (OSError, ValueError) as error:
        return _failure(error)


def _write(path: str, content: str | bytes) -> bool | Row:
    try:
        Path(path).write_bytes(content if isinstance(content, bytes) else content.encode())
    except (OSError, ValueError) as error:
        return _failure(error)
    return True


def write_file(*args: Value) -> Value:
    check_final("write_file")
    if len(args) < 2 or type(args[0]) is not str:
        raise type_error("write_file(path, content)")
    content = args[1]
    return _write(args[0], content if type(content) is bytes else text(content))


def read_csv(*args: Value) -> Value:
    """The rows of a file: see `csvtext`."""
    if not args or type(args[0]) is not str:
        raise type_error("read_csv(path)")
    try:
        content = decode_csv_bytes(Path(args[0]).read_bytes())
    except (OSError, ValueError) as error:
        return _failure(error)
    return rows_of(content)


def write_csv(*args: Value) -> Value:
    """Rows under the names of all their columns; an empty file when there are none."""
    check_final("write_csv")
    if len(args) < 2 or type(args[0]) is not str or type(args[1]) is not list:
        raise type_error("write_csv(path, list_of_maps)")
    return _write(args[0], csv_of(args[1]))


def read_files(*args: Value) -> list[Value]:
    """Up to n readable text files of a directory, by name, as Maps `path`, `content`."""
    if len(args) < 2 or type(args[0]) is not str or type(args[1]) is not int:
        raise type_error("read_files(dir, count)")
    found: list[Value] = []
    for path in _regular_files(args[0]):
        if len(found) >= args[1]:
            break
        try:
            found.append({"path": str(path), "content": read_text(str(path))})
        except (OSError, ValueError):
            continue  # unreadable files are skipped
    return found


def _regular_files(directory: str) -> list[Path]:
    try:
        return sorted(p for p in Path(directory).iterdir() if p.is_file())
    except (OSError, ValueError):
        return []
