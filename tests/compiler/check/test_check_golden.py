"""Wrong programs with their expected diagnostics, side by side; every code is covered.

UPDATE_GOLDEN=1 rewrites the expectations.
"""

import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from somac.check import check
from somac.check.codes import CODES, CodeInfo
from somac.frontend.diagnostic_renderer import render
from somac.frontend.diagnostics import Diagnostic, Severity
from somac.load import load_text
from somac.manifest import Manifest, parse_manifest

FOLDER = Path(__file__).with_name("wrong")
PROGRAMS = sorted(FOLDER.glob("*.cell"))
# An oversized file, an unreadable file, an import, and the codes that only `verify` reports.
NOT_IN_A_TEXT = {"E021", "E029", "E030", "E280", "W282", "W283", "N284", "N285"}
NOT_IN_A_TEXT |= {"E005", "A438"}  # see test_traps.py
NOT_IN_A_TEXT |= {"E035", "W035", "W036", "W038"}  # see tests/compiler/modules
NOT_IN_A_TEXT |= {"W123", "W124", "W125", "W129", "W257", "E258"}  # see tests/runtime/policies
NOT_IN_A_TEXT |= {"W298", "W299"}  # see tests/runtime/policies/test_channels.py
NOT_IN_A_TEXT |= {"E169", "W172"}  # see test_program_scale.py
NOT_IN_A_TEXT |= {"E037", "E395", "E396"}  # see test_migration_files.py
NOT_IN_A_TEXT |= {"E415", "E416"}  # see test_backfills.py
NOT_IN_A_TEXT |= {"W409"}  # see test_user_name_warnings.py
NOT_IN_A_TEXT |= {"E560"}  # see test_operator_role.py
NOT_IN_A_TEXT |= {"E471"}  # see tests/compiler/plan
NOT_IN_A_TEXT |= {"W432", "W434", "E435"}  # see tests/compiler/modules/test_import_order.py
NOT_IN_A_TEXT |= {"W447"}  # see tests/compiler/cli/test_test_helpers.py
NOT_IN_A_TEXT |= {"A493"}  # see test_constant_defaults.py
NOT_IN_A_TEXT |= {"E630", "E631"}  # see test_page_errors.py
NOT_IN_A_TEXT |= {"W128", "W134"}  # see tests/runtime/policies/test_caller_warnings.py
NOT_IN_A_TEXT |= {"E654", "W655"}  # see tests/runtime/locales/test_catalogues.py
# These have no golden file. `test_documented_examples_trigger_their_code` covers them.
ONLY_IN_AN_EXAMPLE = {
    *("E126", "W127", "W135", "W136", "W137", "E209", "E265", "E266", "E267", "A268"),
    *("E406", "W420", "W421", "W422", "W423", "W424", "W425", "W430", "W431", "E433", "E462"),
    *(f"A{number}" for number in (*range(463, 471), 480, 481, *range(483, 493), *range(496, 519))),
    *("A306", "A520", "E550", "E551", "E552", "E553", "E554", "E570", "E580"),
    *("E590", "E591", "E592", "E593", "E600", "E601", "E602", "E603", "E604"),
    *("W286", "E611", "E612", "E613", "E615", "E616", "E617", "E660"),
}
CHECK_CODES = {code for code in CODES if not code.startswith("E0")}
MANIFESTS = {"W137": '[package]\nname = "a"\n[webhooks.stripe]\nsecret = "env:STRIPE_SECRET"\n'}
MANIFESTS["E615"] = '[auth.login.a]\nissuer = "https://accounts.google.com"\nclient_id = "a"\n'


def diagnose(program: Path) -> tuple[Diagnostic, ...]:
    """Return all diagnostics for a program and its optional manifest `NNN_name.toml`."""
    beside = program.with_suffix(".toml")
    text = beside.read_text("utf-8") if beside.exists() else ""
    manifest, about = parse_manifest(text, Path("soma.toml"), program.stem)
    return (*about, *findings(program.read_bytes().decode("utf-8"), program.name, manifest))


def findings(text: str, name: str, manifest: Manifest) -> tuple[Diagnostic, ...]:
    loaded = load_text(text, name)
    if loaded.program is None:
        return loaded.diagnostics
    return (*loaded.diagnostics, *check(loaded.program, manifest))


def shown(diagnostics: Sequence[Diagnostic]) -> str:
    return "\n".join(f"[{d.code}]\n{render(d)}\n" for d in diagnostics)


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda p: p.stem)
def test_an_invalid_program_gets_its_diagnostics(program: Path) -> None:
    golden = program.with_suffix(".txt")
    text = shown(diagnose(program))
    if os.environ.get("UPDATE_GOLDEN"):
        golden.write_text(text, "utf-8")
    assert text == golden.read_text("utf-8")


def test_there_are_enough_invalid_programs() -> None:
    assert len(PROGRAMS) >= 60


@pytest.mark.slow
def test_every_code_is_covered() -> None:
    found = {d.code for program in PROGRAMS for d in diagnose(program)}
    assert CODES.keys() - found - NOT_IN_A_TEXT - ONLY_IN_AN_EXAMPLE == set()
    assert found - CODES.keys() == set()


@pytest.mark.parametrize("info", CODES.values(), ids=lambda info: info.code)
def test_documented_examples_trigger_their_code(info: CodeInfo) -> None:
    manifest, _ = parse_manifest(MANIFESTS.get(info.code, ""), Path("soma.toml"), "example")
    if info.wrong:
        assert info.code in {d.code for d in findings(info.wrong, "wrong.cell", manifest)}
    if info.right:
        reported = findings(info.right, "right.cell", manifest)
        assert info.code not in {d.code for d in reported}
        assert [d.message for d in reported if d.severity is Severity.ERROR] == []


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda p: p.stem)
def test_checker_diagnostics_have_a_fix_and_a_location(program: Path) -> None:
    about = [d for d in diagnose(program) if d.code in CHECK_CODES and d.code != "E270"]
    assert all(d.fix for d in about)
    assert all(d.span is not None for d in about)
