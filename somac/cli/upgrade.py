"""The part of `soma fix` that gives a project the latest edition."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from ..autofix import Fix, apply_edits
from ..autofix.edition_upgrade import upgrade_fixes, with_edition
from ..check import check
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.editions import CHANGED, EDITIONS, MANIFEST, edition_of
from ..frontend.load import load, load_text, read_source
from ..manifest import load_manifest
from .atomic_write import write_in_place
from .terminal import print_stderr, report_diagnostics


def upgrade(path: str) -> tuple[Fix, ...]:
    """Move a project through each later edition, as far as it keeps its meaning. Raises OSError."""
    manifest = Path(path).parent / MANIFEST
    if not manifest.is_file() or any(d.severity is Severity.ERROR for d in load_manifest(path)[1]):
        return ()
    fixes: list[Fix] = []
    reached = original = edition_of(path) or ""
    for edition in (one for one in EDITIONS if one > original):
        if (applied := _upgrade_to(edition, path, manifest)) is None:
            break
        fixes, reached = fixes + applied, edition
    if reached == original:
        return ()
    return (*fixes, Fix("edition", f'set edition = "{reached}" in {MANIFEST}', 1, ()))


def _upgrade_to(edition: str, path: str, manifest: Path) -> list[Fix] | None:
    """Rewrite what an edition would change, and set it. Return None after reporting an obstacle.

    The manifest applies to every program in its folder, so all of them are upgraded or none is.
    """
    mains = sorted({Path(path), *manifest.parent.glob("*.cell")})
    found: dict[Path, dict[Fix, None]] = {}  # a file may be part of several programs
    for main in mains:
        program = load(main).program
        for file, fix in () if program is None or program.edition else upgrade_fixes(program):
            found.setdefault(Path(file).resolve(), {})[fix] = None
    try:
        texts = {
            file: apply_edits(read_source(file), (edit for fix in fixes for edit in fix.edits))
            for file, fixes in found.items()
        }
    except ValueError:
        print_stderr("the edition was not set: two rewrites overlap; use `idiv` in divisions first")
        return None
    obstacles = [found for main in mains for found in _obstacles(main, texts, edition)]
    if obstacles:
        report_diagnostics(obstacles)
        print_stderr(
            f"the edition was not set: edition {edition} rejects or changes the lines above"
        )
        return None
    for changed, text in texts.items():
        write_in_place(changed, text)
    write_in_place(manifest, with_edition(read_source(manifest), edition))
    return [fix for fixes in found.values() for fix in fixes]


def _obstacles(main: Path, texts: dict[Path, str], edition: str) -> list[Diagnostic]:
    """Return a program's new errors in an edition, and the changes that its author must decide."""
    before, manifest = load(main), load_manifest(main)[0]
    if before.program is None:
        return list(before.diagnostics)  # what it means is unknown
    warned = check(before.program, manifest)
    known = {replace(d, span=None) for d in warned}
    after = load_text(texts.get(main.resolve()) or read_source(main), str(main), texts, edition)
    found = after.diagnostics if after.program is None else check(after.program, manifest)
    errors = (d for d in found if d.severity is Severity.ERROR)
    changed = [d for d in warned if CHANGED.get(d.code) == edition]
    return changed + [d for d in errors if replace(d, span=None) not in known]
