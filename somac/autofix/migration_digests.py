"""Keeps the identity of the migrations whose code `soma fix` has rewritten."""

from collections.abc import Iterator, Mapping

from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..frontend.syntax.lexer import scan
from ..frontend.text_edits import Edit
from ..resolve.stored.meaning import migration_digests
from ..resolve.stored.stored_names import stored_names
from .fixes import Fix


def digest_fixes(before: Program, after: Program) -> Iterator[tuple[str, Fix]]:
    """Yield the path and the fix for each migration that needs `same` to keep its digest."""
    earlier = _migrations(before)
    for name, (migration, digests) in _migrations(after).items():
        if digests and name in earlier and (old := earlier[name][1][0]) not in digests:
            edit, span = _annotation(migration, f'same("{digests[0]}", "{old}")'), migration.span
            yield span.source.path, Fix("rewrite", f"kept the digest of {name}", span.line, (edit,))


def _migrations(program: Program) -> Mapping[str, tuple[n.Migration, list[str]]]:
    found = {}
    for cell in program.all_cells:
        for one in sections(cell, n.Migration):
            name = f"migration {one.number} of {stored_names(program).path(cell)}"
            found[name] = one, migration_digests(program, cell, one)
    return found


def _annotation(migration: n.Migration, text: str) -> Edit:
    """Return the edit that adds an annotation after the number, or after the other annotations."""
    written = migration.span.text
    tokens = scan(written).tokens
    words = [written[one.start : one.end] for one in tokens]
    last = max(at for at in range(words.index("{")) if words[at] not in (",", "]"))
    offset = migration.span.start + tokens[last].end
    return Edit(offset, offset, f", {text}" if "[" in words[:last] else f" [{text}]")
