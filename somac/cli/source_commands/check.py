"""`soma check`: reports a program's problems without compiling it."""

import os
import sys
from collections.abc import Sequence
from functools import partial

from somart.core.base.source_digests import digest_of

from ...frontend.base.gc_pause import gc_paused
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program
from ...input_files import Digests
from ...resolve.code.project_tests import with_test_files
from ...resolve.code.python_modules import has_missing_module, python_inputs
from ..base.process_setup import with_deep_stack
from ..base.terminal import progress, use_colour
from ..pipeline.result_cache import CheckOutput, cached_outcome, store_outcome
lazy from ...check import check
lazy from ...check.report import fails, full_report, json_report
lazy from ...frontend.diagnostic_renderer import render
lazy from ...manifest import Manifest, load_manifest
lazy from ..pipeline.module_cache import load_incrementally


def check_program(path: str, as_json: bool = False, strict: bool = False) -> int:
    """Run `soma check FILE`, and return 1 if there is an error or, if `strict`, a warning."""
    path, also = with_test_files(path)
    form = f"{'json' if as_json else 'text'} {use_colour()} {_streams_are_merged()} {strict} {also}"
    outcome = cached_outcome(path, form)
    if outcome is None:
        return with_deep_stack(partial(_check_uncached, path, as_json, strict, form))
    return _show(outcome)


def _streams_are_merged() -> bool:
    """Return whether stdout and stderr are the same terminal, pipe or file."""
    try:
        return os.path.sameopenfile(sys.stdout.fileno(), sys.stderr.fileno())
    except OSError, ValueError:  # a replaced or closed stream
        return False


def _check_uncached(path: str, as_json: bool, strict: bool, form: str) -> int:
    with progress("checking"), gc_paused():
        outcome, inputs = check_outcome(path, as_json, strict)
    if inputs is not None:
        store_outcome(path, form, inputs, outcome)
    return _show(outcome)


def _show(outcome: CheckOutput) -> int:
    for out, err in outcome.parts:
        sys.stdout.write(out)
        sys.stdout.flush()
        sys.stderr.write(err)
        sys.stderr.flush()
    return outcome.code


def check_outcome(
    path: str, as_json: bool, strict: bool = False
) -> tuple[CheckOutput, Digests | None]:
    """Return the output of checking a file, and the files it depends on (None if uncacheable)."""
    loaded = load_incrementally(*with_test_files(path))
    manifest, about_manifest = load_manifest(path)
    if loaded.program is None:
        errors = [*(d for d in about_manifest if d.severity is Severity.ERROR), *loaded.diagnostics]
        if as_json:
            report = json_report([*about_manifest, *loaded.diagnostics], path)
            return (
                CheckOutput([[report, "" if _streams_are_merged() else _rendered(errors)]], 1),
                None,
            )
        return CheckOutput([["", _rendered(errors) + _explain_hint(errors)]], 1), None
    inputs = _inputs(loaded.program, manifest.package.entry)  # first, in case they change
    findings = [*about_manifest, *loaded.diagnostics, *check(loaded.program, manifest)]
    merged = _streams_are_merged()
    if as_json:
        parts = [[json_report(findings, path, strict), ""]]
    else:
        parts = [[full_report(findings, _explain_hint(findings), merged and use_colour()), ""]]
    failed = fails(findings, strict)
    if failed and not (as_json or fails(findings, strict=False)):
        parts.append(["✗ With --strict, warnings fail the check.\n", ""])
    return CheckOutput(parts, int(failed)), inputs


def foreign_syntax_warnings(program: Program) -> list[Diagnostic]:
    """Return the diagnostics about foreign syntax, for a program that is run without `check`."""
    return [d for d in check(program, Manifest()) if d.foreign]


def _inputs(program: Program, entry: str) -> Digests | None:
    """Return all that a check reads, or None if that is not known."""
    if has_missing_module(program):  # its error suggests any file with a similar name
        return None
    # A module that is checked without its project's entry gets fewer warnings.
    entry = os.path.join(os.path.dirname(program.source.path), entry)
    return {entry: digest_of(entry)} | program.inputs | python_inputs(program)


def _rendered(diagnostics: Sequence[Diagnostic]) -> str:
    return "".join(f"{render(d, colour=use_colour())}\n" for d in diagnostics)


def _explain_hint(found: Sequence[Diagnostic]) -> str:
    """Return the `soma explain` hint, since the report's lines do not include the codes."""
    shown = [d for d in found if d.span is not None and d.severity is not Severity.NOTE]
    codes = list(dict.fromkeys(d.code for d in shown))
    if not codes:
        return ""
    others = f" (also {', '.join(codes[1:])})" if len(codes) > 1 else ""
    return f"more: soma explain {codes[0]}{others}\n"
