"""The part of `soma fix` that gives a project the latest edition and its preferred spellings."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import chain
from pathlib import Path

from somart.core.base.editions import EDITIONS, LATEST, behaviours_of

from ...autofix import Fix
from ...autofix.diagnostic_fixes import apply_fixes, fix_of, outermost
from ...autofix.edition_upgrade import upgrade_fixes, with_edition
from ...autofix.migration_digests import digest_fixes
from ...autofix.private_names import private_name_fixes
from ...autofix.typed_helpers import typed_helper_fixes
from ...check import check
from ...check.context import CheckContext
from ...check.contracts.policies import check_policies
from ...check.effects.workflow_secrets import check_workflow_secrets
from ...check.legacy.changes import silent_changes
from ...check.names.import_order import check_import_order
from ...check.names.visibility import check_visibility
from ...check.storage.query_costs import check_queries
from ...check.storage.unshared_cells import check_unshared_cells
from ...check.traps.passes import find_traps
from ...check.traps.propagation import check_propagation
from ...check.traps.responses import check_responses
from ...check.traps.slot_kinds import check_slot_kinds
from ...check.traps.synonyms import check_synonyms
from ...check.types.type_errors import fixable_traps
from ...formatter import format_text
from ...frontend.base import limits
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.editions import CHANGED, MANIFEST, edition_of, rejected_since
from ...frontend.program import Program
from ...load import LoadResult, load, load_text, read_source
from ...manifest import load_manifest
from ...resolve.annotations.routes import served_cell
from ..base.atomic_write import write_in_place
from ..base.terminal import print_stderr, report_diagnostics

Texts = dict[Path, str]

_FIXED_TRAPS = ("A483", "A484", "A503", "A504", "A505", "A506", "A507", "W420")
_UNLOCATED = (
    'note: edition 2028 rejects JSON input such as "5" for an Int, checks dynamic values against'
    " declared types, shares all cells on PostgreSQL, and requires a token for the dashboard"
)


def upgrade(path: str, accept_changes: bool = False) -> tuple[Fix, ...]:
    """Move a project through each later edition, as far as it keeps its meaning. Raises OSError.

    The manifest applies to every program in its folder, so all of them are upgraded or none is.
    """
    manifest = Path(path).parent / MANIFEST
    if not manifest.is_file() or any(d.severity is Severity.ERROR for d in load_manifest(path)[1]):
        return ()
    mains = sorted({Path(path), *manifest.parent.glob("*.cell")})
    fixes: list[Fix] = []
    reached = original = edition_of(path) or ""
    for edition in (later for later in EDITIONS if later > original):
        if (applied := _upgrade_to(edition, mains, accept_changes)) is None:
            break
        write_in_place(manifest, with_edition(read_source(manifest), edition))
        fixes, reached = fixes + applied, edition
    if reached != original:
        fixes.append(Fix("edition", f'set edition = "{reached}" in {MANIFEST}', 1, ()))
    if original != reached == LATEST:
        print_stderr(_UNLOCATED)
    if reached == LATEST:
        fixes += _fix_private_names(Path(path), mains) + _fix_generic_helpers(mains)
        for code in ("W434", "W432"):  # in turn, since both may add the brackets of one cell
            fixes += _pin_names(Path(path), mains, code)
        fixes += _fix_warnings(mains)
    return tuple(fixes)


def programs_with_migrations(path: str) -> dict[Path, Program]:
    """Load the programs in the folder of a file that may have migrations, for `keep_digests`."""
    mains = sorted({Path(path), *Path(path).parent.glob("*.cell")}) if edition_of(path) else []
    loaded = ((main, load(main).program) for main in mains)
    return {m: one for m, one in loaded if one and any("migrate" in s.text for s in one.sources)}


def keep_digests(programs: dict[Path, Program]) -> list[Fix]:
    """Declare that the rewritten migrations are those of the `programs` before. Raises OSError."""
    applied: list[Fix] = []
    for main, before in programs.items():
        after = load(main).program
        for file, fixes in _by_file(digest_fixes(before, after) if after else ()).items():
            _write({file: apply_fixes(read_source(file), fixes)})
            applied += fixes
    return applied


def _upgrade_to(edition: str, mains: list[Path], accept_changes: bool) -> list[Fix] | None:
    """Rewrite what an edition would change. Return None after reporting the obstacles."""
    located: list[tuple[str, Fix]] = []
    before: list[Diagnostic] = []
    for main in mains:
        if (program := load(main).program) is not None:
            context = CheckContext(program, load_manifest(main)[0])
            before += dict.fromkeys((*check(program, context.manifest), *find_traps(context)))
            if edition == EDITIONS[0]:
                located += upgrade_fixes(program)
            else:
                before += silent_changes(context)
    affected = [d for d in before if edition in (CHANGED.get(d.code), rejected_since(d.code))]
    changes = [d for d in affected if d.code in CHANGED and not d.edits]
    undecided = {one.span for one in changes}
    located += (fix_of(one) for one in affected if one.edits and one.span not in undecided)
    found = _by_file(located)
    try:
        texts = {file: apply_fixes(read_source(file), fixes) for file, fixes in found.items()}
    except ValueError:
        print_stderr("the edition was not set: two rewrites overlap; resolve the warnings first")
        return None
    # Before 2028, a program runs despite most errors, so those that it already has do not matter.
    known = {replace(d, span=None) for d in before if not behaviours_of(edition).checked_before_run}
    errors = [d for d in _errors(mains, texts, edition) if replace(d, span=None) not in known]
    report_diagnostics([*(replace(d, severity=Severity.WARNING) for d in changes), *errors])
    if errors or (changes and not accept_changes):
        print_stderr(
            f"the edition was not set: edition {edition} rejects or changes the lines above"
        )
        if not errors:
            print_stderr("if the new meanings are right, run `soma fix --accept-changes`")
        return None
    _write(texts)
    return [fix for fixes in found.values() for fix in fixes]


def _fixable(context: CheckContext) -> list[Diagnostic]:
    return [
        *check_synonyms(context),
        *check_propagation(context),
        *check_slot_kinds(context),
        *check_policies(context),
        *check_visibility(context),
        *check_responses(context),
        *check_queries(context),
        *check_unshared_cells(context),
        *check_workflow_secrets(context),
        *fixable_traps(context),
        *(trap for trap in find_traps(context) if trap.code in _FIXED_TRAPS),
    ]


def _fix_private_names(main: Path, mains: list[Path]) -> list[Fix]:
    """Rename the private names that other files use, unless that adds an error."""
    if (program := load(main).program) is None:
        return []
    context = CheckContext(program, load_manifest(main)[0])
    return _apply_together(mains, private_name_fixes(context))


def _pin_names(main: Path, mains: list[Path], code: str) -> list[Fix]:
    """Pin the names that depend on the order of imports, unless another program would change."""
    if (program := load(main).program) is None:
        return []
    context = CheckContext(program, load_manifest(main)[0])
    pins = [fix_of(d) for d in check_import_order(context) if d.code == code and d.edits]
    if not pins:
        return []
    own = {Path(source.path).resolve() for source in program.sources}
    others = (load(other) for other in mains if other.resolve() not in own)
    shared = {
        Path(file).resolve()
        for other in others
        if other.program and _served_name(other.program) != _served_name(program)
        for file in other.files
    }
    return _apply_together(mains, (pin for pin in pins if Path(pin[0]).resolve() not in shared))


def _served_name(program: Program) -> str:
    served = served_cell(program)
    return served.name if served else ""


def _fix_generic_helpers(mains: list[Path]) -> list[Fix]:
    """Specialize the generic handlers that lose a type. A typed copy may call further ones."""
    applied: list[Fix] = []
    for main in mains:
        for _ in range(limits.NESTING):
            program = load(main).program
            groups = list(typed_helper_fixes(program)) if program else []
            attempts = (_apply_together(mains, some) for some in (chain(*groups), *groups))
            if not (fixes := next(filter(None, attempts), None)):
                break
            applied += fixes
    return applied


def _apply_together(mains: list[Path], located: Iterable[tuple[str, Fix]]) -> list[Fix]:
    """Apply fixes to their files and return them, or apply none if they would add an error."""
    fixes = _by_file(located)
    texts = {file: apply_fixes(read_source(file), some) for file, some in fixes.items()}
    if not texts or not _adds_no_error(mains, texts, len(_errors(mains, {}, LATEST))):
        return []
    _write(texts)
    return [fix for some in fixes.values() for fix in some]


def _adds_no_error(mains: list[Path], texts: Texts, allowed: int) -> bool:
    errors = _errors(mains, texts, LATEST)
    return len(errors) <= allowed and not any(error.code.startswith("E0") for error in errors)


def _fix_warnings(mains: list[Path]) -> list[Fix]:
    """Apply the fixes of warnings, one level of nesting at a time, while that adds no error."""
    texts: Texts = {}
    applied: list[Fix] = []
    for _ in range(limits.NESTING):
        found = _by_file(
            fix_of(one)
            for main in mains
            if (program := _load(main, texts, LATEST).program) is not None
            for one in _fixable(CheckContext(program, load_manifest(main)[0]))
            if one.edits
        )
        count = len(applied)
        for file, fixes in found.items():
            text = texts.setdefault(file, read_source(file))
            safe = _without_new_errors(mains, texts, file, outermost(fixes))
            texts[file] = apply_fixes(text, safe)
            applied += safe
        if len(applied) == count:
            break
    _write(texts)
    return applied


def _without_new_errors(mains: list[Path], texts: Texts, file: Path, fixes: list[Fix]) -> list[Fix]:
    """Return the fixes that add no error, by bisection. A literal can be typed more exactly."""
    allowed, safe, pending = len(_errors(mains, texts, LATEST)), list[Fix](), [fixes]
    while pending:
        tried = pending.pop()
        changed = {**texts, file: apply_fixes(texts[file], safe + tried)}
        if _adds_no_error(mains, changed, allowed):
            safe += tried
        elif half := len(tried) // 2:
            pending += tried[half:], tried[:half]
    return safe


def _by_file(located: Iterable[tuple[str, Fix]]) -> dict[Path, list[Fix]]:
    found: dict[Path, dict[object, Fix]] = {}  # a file may be part of several programs
    for file, fix in located:
        found.setdefault(Path(file).resolve(), {})[fix.edits] = fix
    return {file: list(fixes.values()) for file, fixes in found.items()}


def _load(main: Path, texts: Texts, edition: str) -> LoadResult:
    return load_text(texts.get(main.resolve()) or read_source(main), str(main), texts, edition)


def _errors(mains: list[Path], texts: Texts, edition: str) -> list[Diagnostic]:
    """Return the errors of the programs. A file that another one imports is no program itself."""
    loaded = {main: _load(main, texts, edition) for main in mains}
    imports = {
        main.resolve(): {Path(f).resolve() for f in one.files} for main, one in loaded.items()
    }
    found: list[Diagnostic] = []
    for main, one in loaded.items():
        if not any(imports[main.resolve()] < others for others in imports.values()):
            found += check(one.program, load_manifest(main)[0]) if one.program else one.diagnostics
    return [d for d in found if d.severity is Severity.ERROR]


def _write(texts: Texts) -> None:
    """Write the changed files, and keep those formatted that were."""
    for file, text in texts.items():
        if text != (old := read_source(file)):
            was_formatted = format_text(old).text == old
            write_in_place(file, (was_formatted and format_text(text).text) or text)
