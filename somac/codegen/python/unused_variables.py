"""Prefixes unused variables in generated code with an underscore, by Python convention.

Lowering omits most variables that are never read. The few that remain are read only by code that
was not emitted: after a failure, or in an interpolation that remains literal text.
"""

import re
from collections import Counter
from collections.abc import Iterable

from ..naming.routines import Routine
from .code_writer import CodeLine

_WORD = re.compile(r"[A-Za-z_]\w*")
_PLAIN_STRING = re.compile(r"\"(?:[^\"\\]|\\.)*\"|'(?:[^'\\]|\\.)*'", re.DOTALL)
_SET_HERE = frozenset({"let", "assigned", "for", "pattern"})


def mark_unused(lines: list[CodeLine], routine: Routine) -> None:
    """Rename, in place, the variables of a routine that none of `lines` reads."""
    names = {
        name
        for var in routine.scopes.all_variables
        if var.origin in _SET_HERE and not (name := routine.names.of(var)).startswith("_")
    }
    if not names:
        return
    counts: Counter[str] = Counter()
    for line in lines:
        counts.update(_words(line.text))
    bindings = Counter(name for line in lines if (name := _bound(line.text)) in names)
    unused = {n for n, count in bindings.items() if counts[n] == count and not counts[f"_{n}"]}
    if not unused:
        return
    for i in range(len(lines)):
        name = _bound(lines[i].text)
        if name in unused:
            text = re.sub(rf"\b{name}\b", f"_{name}", lines[i].text, count=1)
            lines[i] = lines[i]._replace(text=text)


def _words(text: str) -> Iterable[str]:
    """Return the identifiers in a line, including those in f-strings but not in plain strings."""
    if 'f"' in text or "f'" in text:
        return _WORD.findall(text)
    return _WORD.findall(_PLAIN_STRING.sub("", text))


_BINDING = re.compile(r"(?:for )?([A-Za-z_]\w*)(?: = |: | in )")


def _bound(text: str) -> str:
    """Return the variable that a line assigns, declares or iterates with, or ""."""
    found = _BINDING.match(text)
    if found is None or (" in " in found.group()) != text.startswith("for "):
        return ""
    return found.group(1)
