"""API keys: whoever shows one is the user that it was made for. Only their hashes are stored.

A line for each: `NAME ROLE,ROLE HASH`, with `-` for no role. Keys are random and long, so a plain
hash protects them; only what people choose themselves needs a slow one.
"""

from __future__ import annotations

import hashlib
import hmac
import re
import secrets
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from ...base.atomic_files import write_atomic
from ...base.text_decoding import TextDecodingError, decode_text

PREFIX = "soma_"
"""Lets scanners of repositories recognise a key that got there by mistake."""

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")
_LINE = re.compile(r"(\S+)\s+(\S+)\s+([0-9a-f]{64})")
_KEY_BYTES = 32


class ApiKey(NamedTuple):
    """What is known of a key."""

    user: str
    roles: tuple[str, ...]
    digest: str

    def line(self) -> str:
        """The key in a file or the environment."""
        return f"{self.user} {','.join(self.roles) or '-'} {self.digest}"


def new_key(user: str, roles: Iterable[str]) -> tuple[str, ApiKey]:
    """A fresh key, to be shown once, and what to store of it."""
    shown = PREFIX + secrets.token_urlsafe(_KEY_BYTES)
    return shown, ApiKey(user, tuple(roles), _digest(shown))


def parse_keys(text: str, place: str) -> tuple[ApiKey, ...]:
    """The keys of a text, which may hold comments. Raises ValueError with the line's number: the
    line itself may hold a secret."""
    found = []
    for number, line in enumerate(text.split("\n"), 1):
        for entry in filter(None, map(str.strip, line.partition("#")[0].split(";"))):
            parts = _LINE.fullmatch(entry)
            if parts is None:
                raise ValueError(f"{place}, line {number}: no key as `soma auth new` writes it")
            roles = () if parts[2] == "-" else tuple(parts[2].split(","))
            found.append(ApiKey(parts[1], roles, parts[3]))
    return tuple(found)


class ApiKeyStore:
    """The keys that count now."""

    def __init__(self, read: Callable[[], tuple[ApiKey, ...]]) -> None:
        self._read = read

    def find(self, shown: str) -> ApiKey | None:
        """Whose key this is."""
        digest = _digest(shown)
        found = None
        for key in self._read():  # all of them, so that the time does not tell how far it came
            if hmac.compare_digest(key.digest, digest):
                found = key
        return found


def keys_in_file(
    path: Path, log: Callable[[str], None] | None = None
) -> Callable[[], tuple[ApiKey, ...]]:
    """Return a function that gives the file's current keys, so that a deleted key is void at once.

    Raises OSError or ValueError now. If the file becomes unreadable later, it holds no keys, and
    `log` is told once.
    """
    known = _parse_file(path)
    problem = ""

    def read() -> tuple[ApiKey, ...]:
        nonlocal known, problem
        try:
            if _file_signature(path) != known[0]:
                known = _parse_file(path)
        except (OSError, ValueError) as error:
            if log is not None and str(error) != problem:
                log(f"error: all API keys are rejected until this is fixed: {error}")
            problem = str(error)
            return ()
        problem = ""
        return known[1]

    return read


def add_to_file(path: Path, key: ApiKey) -> None:
    """Adds a key to a file, which is made for its owner only. Raises OSError, and ValueError for a
    file that holds something else."""
    before = _read_file(path) if path.exists() else ""
    parse_keys(before, str(path))
    separator = "\n" if before and not before.endswith("\n") else ""
    write_atomic(path, f"{before}{separator}{key.line()}\n".encode())


def _parse_file(path: Path) -> tuple[tuple[int, int], tuple[ApiKey, ...]]:
    state = _file_signature(path)
    return state, parse_keys(_read_file(path), str(path))


def _read_file(path: Path) -> str:
    try:
        return decode_text(path.read_bytes())
    except TextDecodingError as error:
        raise ValueError(f"{path}, {error}") from None


def _file_signature(path: Path) -> tuple[int, int]:
    found = path.stat()
    return found.st_mtime_ns, found.st_size


def _digest(shown: str) -> str:
    return hashlib.sha256(shown.encode("utf-8", "surrogatepass")).hexdigest()
