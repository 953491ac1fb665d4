"""Parser for builtins.txt. The format is described at the top of that file."""

from functools import cache
from importlib.resources import files
from typing import NamedTuple

from ..frontend.catalogue.builtins import (
    BUILTINS,
    FURTHER_FORMS,
    ROUND_PLACES,
    has_trait,
)

_EXAMPLE = "> "
_HIDDEN_FAMILIES = ("bits",)


class BuiltinDoc(NamedTuple):
    """The documentation of one builtin."""

    name: str
    text: str
    example: str
    """A handler body that uses the builtin."""
    result: str
    """The example's output, if any, followed by its value as JSON unless that is `()`."""

    @property
    def signatures(self) -> list[str]:
        """The documented ways to call it, such as `trim(text: String) -> String`."""
        declared = BUILTINS[self.name].signatures
        if self.name == ROUND_PLACES.name:
            declared += ROUND_PLACES.signatures
        elif self.name in FURTHER_FORMS:
            declared += FURTHER_FORMS[self.name].signatures
        return [str(signature) for signature in declared if not signature.label]

    @property
    def signature(self) -> str:
        """The signatures, each on a line."""
        return "\n".join(self.signatures)

    @property
    def is_hidden(self) -> bool:
        """Whether completion omits the builtin, because new programs rarely need it."""
        family = BUILTINS[self.name].family
        return family in _HIDDEN_FAMILIES or has_trait(self.name, "superseded")


@cache
def entries() -> dict[str, BuiltinDoc]:
    """Return all entries, keyed by builtin name."""
    text = files(__package__).joinpath("builtins.txt").read_text("utf-8")
    parsed = [_entry(block) for block in text.split("\n\n") if not block.startswith("#")]
    return {entry.name: entry for entry in parsed}


def _entry(block: str) -> BuiltinDoc:
    name, *lines = block.strip("\n").split("\n")
    at = next(i for i, line in enumerate(lines) if line.strip().startswith(_EXAMPLE))
    words, results = lines[:at], lines[at + 1 :]
    return BuiltinDoc(
        name,
        " ".join(line.strip() for line in words),
        lines[at].strip().removeprefix(_EXAMPLE),
        "\n".join(line.removeprefix("  ") for line in results),
    )
