"""`soma fix`: applies unambiguous fixes in place, then checks the program again."""

import json
from functools import partial
from pathlib import Path
from typing import Any

from ...autofix import Fix, apply_edits, find_fixes, token_fixes
from ...frontend.diagnostics import Severity
from ...load import os_message, read_source
from ...manifest import load_manifest
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stdout, report_diagnostics
from .check import check_outcome, check_program
from .folder_programs import FolderPrograms
from .project_fixes import fix_project, keep_digests, programs_with_migrations


def fix_program(path: str, as_json: bool) -> int:
    """Run `soma fix FILE [--json]`. Return 1 if it cannot fix the file, or if errors remain."""
    return with_deep_stack(partial(_fix, path, as_json))


def _fix(path: str, as_json: bool) -> int:
    try:
        text = read_source(Path(path))
    except OSError as error:
        print_error(f"cannot read '{path}': {os_message(error)}")
        return 1
    errors = [d for d in load_manifest(path)[1] if d.severity is Severity.ERROR]
    if report_diagnostics(errors):  # with an older edition, a fix would misread the code
        return 1
    folder, main = FolderPrograms(Path(path)), Path(path).resolve()
    originals = programs_with_migrations(folder)
    rewrites = token_fixes(text, path)
    text = apply_edits(text, (*f.edits for f in rewrites))
    loaded = folder.load(folder.main, {main: text})
    if report_diagnostics(loaded.diagnostics) or loaded.program is None:
        return 1
    fixes = find_fixes(loaded.program)
    fixed = apply_edits(text, (*f.edits for f in fixes))
    fixes = (*rewrites, *fixes)
    if fixes:
        if folder.load(folder.main, {main: fixed}).program is None:
            print_error(f"the fixes would cause a syntax error in '{path}'; nothing was changed")
            return 1
        try:
            folder.write({main: fixed}, keeps_format=False)
        except OSError as error:
            print_error(f"cannot write '{path}': {os_message(error)}")
            return 1
    try:
        fixes = (*fixes, *fix_project(folder), *keep_digests(folder, originals))
    except OSError as error:
        print_error(f"cannot write '{error.filename or path}': {os_message(error)}")
        return 1
    if not as_json:
        _print_fixes(fixes)
        return check_program(path)
    report = json_report(fixes, path)
    print_stdout(json.dumps(report, indent=2, ensure_ascii=False))
    return 0 if report["remaining"]["passed"] else 1


def _print_fixes(fixes: tuple[Fix, ...]) -> None:
    for fix in fixes:
        print_stdout(f"✓ {fix.message}")
    if fixes:
        print_stdout(f"✓ {len(fixes)} fix(es) applied, re-checking...")
    else:
        print_stdout("✓ nothing to fix, checking...")


def json_report(fixes: tuple[Fix, ...], path: str) -> dict[str, Any]:
    """Return the applied fixes, and what `soma check --json` reports afterwards."""
    outcome, _ = check_outcome(path, as_json=True)
    return {
        "applied": len(fixes),
        "fixes": [{"kind": f.kind, "line": f.line, "message": f.message} for f in fixes],
        "remaining": json.loads(outcome.parts[0][0]),
    }
