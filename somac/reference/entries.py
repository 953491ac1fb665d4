"""Reads the entries of builtins.txt, whose head says how they are written."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from typing import NamedTuple

from ..frontend.builtins import BUILTINS, NATIVE, Builtin

_EXAMPLE = "> "


class BuiltinDoc(NamedTuple):
    """What the manual says of one builtin."""

    name: str
    signature: str
    """As in a handler: `split(text: String, separator: String) -> List`."""
    text: str
    example: str
    """The body of a handler."""
    result: str
    """What the example prints, if anything, and its value as JSON, unless that is `()`."""


@cache
def entries() -> dict[str, BuiltinDoc]:
    """All entries, by the name of the builtin."""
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
    """The builtins that need an entry, as the catalogue has them."""
    yield from (builtin for builtin in BUILTINS.values() if builtin.supported)
    yield from NATIVE.values()
