"""Turns string literals into the templates that a catalogue translates.

"Invoice {invoice.number} is due on {due}."   →   Invoice {number} is due on {due}.
"""

import re
from collections.abc import Iterable, Sequence

from .. import nodes as n


def placeholder_names(parts: Iterable[str | n.Hole]) -> dict[str, str]:
    """Return the name of each interpolation's placeholder, by the interpolation's text."""
    names: dict[str, str] = {}
    for text in dict.fromkeys(part.text for part in parts if isinstance(part, n.Hole)):
        last_name = re.fullmatch(r"(?:[\w.?\[\]]*\.)?([a-zA-Z]\w*)", text.strip())
        wanted = last_name[1] if last_name else "value"
        numbered = (f"{wanted}{number}" for number in range(2, len(names) + 3))
        names[text] = next(name for name in (wanted, *numbered) if name not in names.values())
    return names


def templates_of(literals: Sequence[Sequence[str | n.Hole]]) -> list[str]:
    """Return the templates for the parts of a text, or for those of a singular and a plural.

    Texts without an interpolation stay as they are. In the others, literal braces are doubled.
    """
    names = placeholder_names([*parts for parts in literals])

    def written(part: str | n.Hole) -> str:
        if isinstance(part, n.Hole):
            return f"{{{names[part.text]}}}"
        return part.replace("{", "{{").replace("}", "}}") if names else part

    return ["".join(map(written, parts)) for parts in literals]
