"""Files with cluster secrets or certificates, which may be replaced while the node runs."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

LEAST_BYTES = 16
"""The minimum length of a secret, long enough to resist brute force."""
SEPARATOR = b"---"
"""The line that separates secrets in a file."""


def parse_secrets(content: bytes) -> tuple[bytes, ...]:
    """Parse the secrets in a file.

    The node authenticates with the first. It also accepts the others, from nodes that are before or
    after it in a secret rotation.
    """
    parts: list[list[bytes]] = [[]]
    for line in content.splitlines(keepends=True):
        if line.strip() == SEPARATOR:
            parts.append([])
        else:
            parts[-1].append(line)
    return tuple(secret for part in parts if (secret := b"".join(part).strip()))


class SecretFile:
    """A file of secrets, which may be replaced while the node runs."""

    def __init__(self, file: Path, least: int) -> None:
        """Read the file. `least` is the minimum secret length in bytes. Raises OSError."""
        self._file = file
        self._least = least
        self._state = file_signatures((file,))
        self._known = parse_secrets(file.read_bytes())

    @property
    def known(self) -> tuple[bytes, ...]:
        """The file's current secrets. If it is missing or a secret is too short, the previous ones
        remain valid.
        """
        state = file_signatures((self._file,))
        if state and state != self._state:
            with suppress(OSError):
                found = parse_secrets(self._file.read_bytes())
                if found and min(map(len, found)) >= self._least:
                    self._known, self._state = found, state
        return self._known


def file_signatures(files: Iterable[Path]) -> list[tuple[int, int, int]]:
    """Return values that change when any of the files is replaced; empty if one is missing."""
    try:
        found = [file.stat() for file in files]
    except OSError:
        return []
    return [(one.st_ino, one.st_size, one.st_mtime_ns) for one in found]
