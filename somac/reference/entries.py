"""Parser for builtins.txt. The format is described at the top of that file."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from typing import NamedTuple

from ..frontend.builtins import BUILTINS, NATIVE, Builtin

_EXAMPLE = "> "


class BuiltinDoc(NamedTuple):
    """The documentation of one builtin."""

    name: str
    signature: str
    """In handler syntax: `split(text: String, separator: String) -> List`."""
    text: str
    example: str
    """A handler body that uses the builtin."""
    result: str
    """The example's output, if any, followed by its value as JSON unless that is `()`."""

    @property
    def is_deprecated(self) -> bool:
        return self.text.startswith("Deprecated:")


@cache
def entries() -> dict[str, BuiltinDoc]:
    """Return all entries, keyed by builtin name."""
    text = files(__package__).joinpath("builtins.txt").read_text("utf-8")
    found = [_entry(block) for block in text.split("\n\n") if not block.startswith("#")]
    return {entry.name: entry for entry in found}


def _entry(block: str) -> BuiltinDoc:
    signature, *lines = block.strip("\n").split("\n")
    at = next(i for i, line in enumerate(lines) if line.strip().startswith(_EXAMPLE))
    words, results = lines[:at], lines[at + 1 :]
    return BuiltinDoc(
        signature.partition("(")[0],
        signature,
        " ".join(line.strip() for line in words),
        lines[at].strip().removeprefix(_EXAMPLE),
        "\n".join(line.removeprefix("  ") for line in results),
    )


def documented() -> Iterator[Builtin]:
    """Yield the builtins that need an entry, in catalog order."""
    yield from (builtin for builtin in BUILTINS.values() if builtin.supported)
    yield from (builtin for builtin in NATIVE.values() if builtin.name not in BUILTINS)
