"""Gives the programs of tests a `face`, so that a node serves their handlers by name.

    cell A { on f(x: Int) { x } }    →    cell A { face { signal f(p0: Any) } on f(x: Int) { x } }

Each face is on the line of its cell's `{`, so line numbers stay. A program is left as it is if it
has a route, or the comment `// no face`.
"""

import re
from pathlib import Path

from somac.frontend.syntax.foreign_syntax import code_only
from tests.support.paths import ROOT

NO_FACE = "// no face"

_ROUTE = re.compile(r'[\[,\s](?:GET|POST|PUT|PATCH|DELETE)\s+(?:"|[A-Z]\w*\s*[,\]])')
_CELL = re.compile(r"\bcell\s+(?!type\b|test\b)\w+[^{]*$")
_HANDLER = re.compile(r"\bon\s+([a-zA-Z]\w*)\s*(?:<[^>(]*>)?\s*\(")
_BRACKETED = re.compile(r"\[[^][]*\]|\([^()]*\)|\{[^{}]*\}|<[^<>]*>")
_SERVED_ANYWAY = ("request", "ws")


def with_faces(text):
    """Return a program whose top-level cells declare a signal for each public handler."""
    code = code_only(text)
    if NO_FACE in text or _ROUTE.search(code):
        return text
    for start, end in reversed(list(_cells(code))):
        if signals := " ".join(_missing_signals(code[start:end])):
            text = f"{text[:start]} face {{ {signals} }}{text[start:]}"
    return text


def add_faces(path):
    """Rewrite a test's own file `with_faces`. A file of the repository must have its own."""
    path = Path(path).resolve()
    if path.is_file() and not path.is_relative_to(ROOT):
        text = path.read_bytes().decode("utf-8", "surrogateescape")
        if (faced := with_faces(text)) != text:
            path.write_bytes(faced.encode("utf-8", "surrogateescape"))


def _cells(code):
    """Yield where the content of each top-level cell starts and ends."""
    position = 0
    while (opening := code.find("{", position)) >= 0:
        end = _closing(code, opening, "{}")
        if _CELL.search(code, position, opening):
            yield opening + 1, end
        position = end + 1


def _closing(code, opening, brackets):
    depth = 0
    for found in re.compile(f"[{re.escape(brackets)}]").finditer(code, opening):
        depth += 1 if found[0] == brackets[0] else -1
        if depth == 0:
            return found.start()
    return len(code)


def _missing_signals(cell):
    declared = {*re.findall(r"\bsignal\s+(\w+)", _faces_of(cell)), *_SERVED_ANYWAY}
    for handler in _HANDLER.finditer(cell):
        is_own = cell.count("{", 0, handler.start()) == cell.count("}", 0, handler.start())
        if is_own and handler[1] not in declared:
            declared.add(handler[1])
            params = cell[handler.end() : _closing(cell, handler.end() - 1, "()")]
            while _BRACKETED.search(params):
                params = _BRACKETED.sub("", params)
            count = params.count(":")
            yield f"signal {handler[1]}({', '.join(f'p{at}: Any' for at in range(count))})"


def _faces_of(cell):
    return " ".join(re.findall(r"\bface\s*\{[^}]*", cell))
