"""API keys, each of which identifies a user. Only their hashes are stored.

Each entry is a line `NAME ROLE,ROLE HASH [CLAIMS]`, with `-` for no roles. Roles, and the JSON of
the claims, are percent-encoded. Keys are long and random, so a fast hash is enough; only
user-chosen passwords need a slow one.
"""

import hashlib
import hmac
import re
import secrets
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, unquote

from ...base.atomic_files import write_atomic
from ...base.text_decoding import TextDecodingError, decode_text
from ...values.json_codec import InvalidJSON, parse_json

PREFIX = "soma_"
"""Lets secret scanners recognize a key that was committed by mistake."""

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")
_LINE = re.compile(r"(\S+)\s+(\S+)\s+([0-9a-f]{64})(?:\s+(\{.*))?")
_KEY_BYTES = 32


class ApiKey(NamedTuple):
    """The stored record of an API key."""

    user: str
    roles: tuple[str, ...]
    digest: str
    claims: str = ""  # as JSON

    def line(self) -> str:
        """Return the entry as it is written in a file or environment variable."""
        roles = ",".join(quote(role, safe="@:/") for role in self.roles)
        claims = quote(self.claims, safe='@:/{}[]", ')
        return f"{self.user} {roles or '-'} {self.digest} {claims}".rstrip()


def new_key(user: str, roles: Iterable[str], claims: str = "") -> tuple[str, ApiKey]:
    """Return a new key, to be shown once, and the record to store for it."""
    shown = PREFIX + secrets.token_urlsafe(_KEY_BYTES)
    return shown, ApiKey(user, tuple(roles), _digest(shown), claims)


def are_claims(text: str) -> bool:
    """Return whether a string is a JSON object."""
    try:
        return type(parse_json(text)) is dict
    except InvalidJSON:
        return False


def parse_keys(text: str, setting: str) -> tuple[ApiKey, ...]:
    """Parse key entries, ignoring comments.

    Raises ValueError with the line number but not the line, which may contain a secret.
    """
    found = []
    for number, line in enumerate(text.split("\n"), 1):
        for entry in filter(None, map(str.strip, line.partition("#")[0].split(";"))):
            parts = _LINE.fullmatch(entry)
            if parts is None or not are_claims(unquote(parts[4] or "{}")):
                raise ValueError(
                    f"{setting}, line {number}: invalid key entry; create one with `soma auth new`"
                )
            roles = () if parts[2] == "-" else tuple(map(unquote, parts[2].split(",")))
            found.append(ApiKey(parts[1], roles, parts[3], unquote(parts[4] or "")))
    return tuple(found)


class ApiKeyStore:
    """The currently valid API keys."""

    def __init__(self, read: Callable[[], tuple[ApiKey, ...]]) -> None:
        self._read = read

    def find(self, shown: str) -> ApiKey | None:
        """Return the record for the key `shown`, or None if it is unknown."""
        digest = _digest(shown)
        found = None
        for key in self._read():  # no early exit, so that timing reveals nothing
            if hmac.compare_digest(key.digest, digest):
                found = key
        return found


def keys_in_file(
    path: Path, log: Callable[[str], None] | None = None
) -> Callable[[], tuple[ApiKey, ...]]:
    """Return a function that gives the file's current keys, so that revocation is immediate.

    Raises OSError or ValueError if the file is unreadable now. If it becomes unreadable later, all
    keys are rejected and the error is logged once.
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
    """Append a key to a file, which is created readable only by its owner.

    Raises OSError, or ValueError if the file contains anything but key entries.
    """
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
