"""The part of `soma fix` that gives a project the latest edition."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from ..autofix import Fix, apply_edits
from ..autofix.edition_upgrade import upgrade_fixes, with_edition
from ..check import check
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.editions import LATEST, MANIFEST, edition_of
from ..frontend.load import load, load_text, read_source
from ..manifest import load_manifest
from .atomic_write import write_in_place
from .terminal import print_stderr, report_diagnostics


def upgrade(path: str) -> tuple[Fix, ...]:
    """Rewrite what the edition would change, and set it. Raises OSError.

    The manifest applies to every program in its folder, so all of them are upgraded or none is.
    """
    manifest = Path(path).parent / MANIFEST
    invalid = any(d.severity is Severity.ERROR for d in load_manifest(path)[1])
    if invalid or not manifest.is_file() or edition_of(path) is not None:
        return ()
    mains = sorted({Path(path), *manifest.parent.glob("*.cell")})
    found: dict[Path, dict[Fix, None]] = {}  # a file may be part of several programs
    for main in mains:
        program = load(main).program
        for file, fix in () if program is None else upgrade_fixes(program):
            found.setdefault(Path(file).resolve(), {})[fix] = None
    try:
        texts = {
            file: apply_edits(read_source(file), (edit for fix in fixes for edit in fix.edits))
            for file, fixes in found.items()
        }
    except ValueError:
        print_stderr("the edition was not set: two rewrites overlap; use `idiv` in divisions first")
        return ()
    errors = [error for main in mains for error in _new_errors(main, texts)]
    if errors:
        report_diagnostics(errors)
        print_stderr(f"the edition was not set: fix what edition {LATEST} rejects, and try again")
        return ()
    for changed, text in texts.items():
        write_in_place(changed, text)
    write_in_place(manifest, with_edition(read_source(manifest)))
    done = Fix("edition", f'set edition = "{LATEST}" in {MANIFEST}', 1, ())
    return (*(fix for fixes in found.values() for fix in fixes), done)


def _new_errors(main: Path, texts: dict[Path, str]) -> list[Diagnostic]:
    """Return the errors that a program has once it is upgraded, and does not have now."""
    before, manifest = load(main), load_manifest(main)[0]
    if before.program is None:
        return list(before.diagnostics)  # what it means is unknown
    known = {replace(d, span=None) for d in check(before.program, manifest)}
    after = load_text(texts.get(main.resolve()) or read_source(main), str(main), texts, LATEST)
    found = after.diagnostics if after.program is None else check(after.program, manifest)
    errors = (d for d in found if d.severity is Severity.ERROR)
    return [d for d in errors if replace(d, span=None) not in known]
