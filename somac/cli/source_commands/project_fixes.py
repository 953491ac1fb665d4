"""The part of `soma fix` that applies the edits of diagnostics, in all files of a project."""

from collections.abc import Iterable
from itertools import chain
from pathlib import Path
from typing import get_args

from ...autofix import Fix
from ...autofix.diagnostic_fixes import apply_fixes, fix_of, outermost
from ...autofix.migration_digests import digest_fixes
from ...autofix.private_names import private_name_fixes
from ...check.context import CheckContext
from ...check.contracts.policies import check_policies
from ...check.effects.plain_secrets import check_plain_secrets
from ...check.names.import_order import check_import_order
from ...check.names.visibility import check_visibility
from ...check.traps.passes import find_traps
from ...check.traps.propagation import check_propagation
from ...check.traps.responses import check_responses
from ...check.traps.slot_kinds import check_slot_kinds
from ...check.types.time_units import check_time_units
from ...check.types.type_errors import fixable_traps
from ...frontend.base import limits
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...load import read_source
from ...resolve.annotations.routes import served_cell
from ...typecheck.findings import MismatchKind
from .folder_programs import FolderPrograms, Texts

_FIXED_TRAPS = ("A484", "A503", "A504", "A505", "A506", "A507", "W420")


def fix_project(folder: FolderPrograms) -> tuple[Fix, ...]:
    """Apply the fixes that add no error to any program of the folder. Raises OSError."""
    fixes = _fix_private_names(folder)
    for code in ("W434", "W432"):  # in turn, since both may add the brackets of one cell
        fixes += _pin_names(folder, code)
    fixes += _fix_warnings(folder)
    return tuple(fixes)


def programs_with_migrations(folder: FolderPrograms) -> dict[Path, Program]:
    """Load the programs that may have migrations, for `keep_digests`."""
    loaded = ((main, folder.load(main).program) for main in folder.mains)
    return {m: one for m, one in loaded if one and any("migrate" in s.text for s in one.sources)}


def keep_digests(folder: FolderPrograms, programs: dict[Path, Program]) -> list[Fix]:
    """Declare that the rewritten migrations are those of the `programs` before. Raises OSError."""
    applied: list[Fix] = []
    for main, before in programs.items():
        after = folder.load(main).program
        fixes = _by_file(digest_fixes(before, after) if after else ())
        folder.write(_applied({}, fixes))
        applied += chain(*fixes.values())
    return applied


def _fixable(context: CheckContext) -> list[Diagnostic]:
    return [
        *check_propagation(context),
        *check_slot_kinds(context),
        *check_policies(context),
        *check_visibility(context),
        *check_responses(context),
        *check_plain_secrets(context),
        *check_time_units(context),
        *fixable_traps(context),
        *(trap for trap in find_traps(context) if trap.code in _FIXED_TRAPS),
    ]


def _fix_private_names(folder: FolderPrograms) -> list[Fix]:
    """Rename the private names that other files use, unless that adds an error."""
    context = folder.context(folder.main)
    return _apply_together(folder, private_name_fixes(context) if context else ())


def _pin_names(folder: FolderPrograms, code: str) -> list[Fix]:
    """Pin the names that depend on the order of imports, unless another program would change."""
    if (context := folder.context(folder.main)) is None:
        return []
    pins = [fix_of(d) for d in check_import_order(context) if d.code == code and d.edits]
    if not pins:
        return []
    others = (folder.load(other) for other in folder.mains if other != folder.main)
    shared = {
        Path(file).resolve()
        for other in others
        if other.program and _served_name(other.program) != _served_name(context.program)
        for file in other.files
    }
    return _apply_together(folder, (pin for pin in pins if Path(pin[0]).resolve() not in shared))


def _served_name(program: Program) -> str:
    served = served_cell(program)
    return served.name if served else ""


def _apply_together(folder: FolderPrograms, located: Iterable[tuple[str, Fix]]) -> list[Fix]:
    """Apply fixes to their files and return them, or apply none if they would add an error."""
    if not (fixes := _by_file(located)):
        return []
    allowed, texts = folder.errors({}), _applied({}, fixes)
    if not _adds_no_error(folder, texts, allowed):
        return []
    folder.write(texts)
    return [*chain(*fixes.values())]


def _adds_no_error(folder: FolderPrograms, texts: Texts, allowed: list[Diagnostic]) -> bool:
    """Return whether new `texts` neither add an error nor trade one for a type mismatch."""
    errors = folder.errors(texts)
    if len(errors) > len(allowed) or _count_mismatches(errors) > _count_mismatches(allowed):
        return False
    return not any(error.code.startswith("E0") for error in errors)


def _count_mismatches(errors: list[Diagnostic]) -> int:
    return sum(error.code in get_args(MismatchKind) for error in errors)


def _fix_warnings(folder: FolderPrograms) -> list[Fix]:
    """Apply the fixes of warnings, one level of nesting at a time, while that adds no error."""
    texts: Texts = {}
    applied: list[Fix] = []
    for _ in range(limits.NESTING):
        contexts = filter(None, (folder.context(main, texts) for main in folder.mains))
        warnings = (*_fixable(context) for context in contexts)
        by_file = _by_file(fix_of(warning) for warning in warnings if warning.edits)
        located = [(str(file), fix) for file, fixes in by_file.items() for fix in outermost(fixes)]
        if not (safe := located and _without_new_errors(folder, texts, located)):
            break
        texts = _applied(texts, _by_file(safe))
        applied += (fix for _, fix in safe)
    folder.write(texts)
    return applied


def _without_new_errors(
    folder: FolderPrograms, texts: Texts, fixes: list[tuple[str, Fix]]
) -> list[tuple[str, Fix]]:
    """Return the fixes that add no error. A literal, for one, can be typed more exactly.

    Usually one check clears them all. Otherwise bisection finds those that it does not.
    """
    allowed, pending = folder.errors(texts), [fixes]
    safe: list[tuple[str, Fix]] = []
    while pending:
        tried = pending.pop()
        if _adds_no_error(folder, _applied(texts, _by_file(safe + tried)), allowed):
            safe += tried
        elif half := len(tried) // 2:
            pending += tried[half:], tried[:half]
    return safe


def _applied(texts: Texts, fixes: dict[Path, list[Fix]]) -> Texts:
    """Return `texts` after some fixes. Raises ValueError if two of them overlap."""
    before = {file: texts[file] if file in texts else read_source(file) for file in fixes}
    return {**texts, **{file: apply_fixes(before[file], fixes[file]) for file in fixes}}


def _by_file(located: Iterable[tuple[str, Fix]]) -> dict[Path, list[Fix]]:
    found: dict[Path, dict[object, Fix]] = {}  # a file may be part of several programs
    for file, fix in located:
        found.setdefault(Path(file).resolve(), {})[fix.edits] = fix
    return {file: list(fixes.values()) for file, fixes in found.items()}
