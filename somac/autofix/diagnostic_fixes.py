"""Turns the edits that diagnostics carry into fixes that can be applied together."""

from collections.abc import Iterable

from ..frontend.diagnostics import Diagnostic
from ..frontend.text_edits import Edit, apply_edits
from .fixes import Fix


def fix_of(found: Diagnostic) -> tuple[str, Fix]:
    """Return the path of a diagnostic's file, and its edits as a fix."""
    assert found.span is not None
    path, line = found.span.source.path, found.span.line
    return path, Fix("rewrite", f"rewrote {path}:{line}: {found.message}", line, found.edits)


def _extent(fix: Fix) -> tuple[int, int]:
    return min(edit.start for edit in fix.edits), max(edit.end for edit in fix.edits)


def outermost(fixes: Iterable[Fix]) -> list[Fix]:
    """Return the fixes that are not inside another one, in source order."""
    found: list[Fix] = []
    for fix in sorted(fixes, key=lambda one: (_extent(one)[0], -_extent(one)[1])):
        last = _extent(found[-1]) if found else (-1, -1)
        if _extent(fix)[0] >= last[1] and _extent(fix) != last:
            found.append(fix)
    return found


def apply_fixes(text: str, fixes: Iterable[Fix]) -> str:
    """Apply fixes so that the brackets which they insert nest. Raises ValueError if two overlap."""
    ranked: list[tuple[tuple[bool, int], Edit]] = []
    for fix in fixes:
        start, end = _extent(fix)
        for edit in fix.edits:
            opens = edit.end < end
            # A lone insertion, such as ` != ()`, applies to all that ends before it.
            ranked.append(((opens, -end if opens else (end - start or len(text))), edit))
    return apply_edits(text, (edit for _, edit in sorted(ranked, key=lambda one: one[0])))
