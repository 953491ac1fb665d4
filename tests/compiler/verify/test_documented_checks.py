"""docs/contributing/verifier-checks.md covers every passing check, and its tests exist."""

import re

import pytest

from somac.load import load
from somac.manifest import Manifest, load_manifest
from somac.verify.model_checker import verify
from tests.compiler.verify.verify_programs import PARCEL, PARCEL_TOML, report_on
from tests.support.paths import ROOT, TESTS

CLAIMS = (ROOT / "docs" / "contributing" / "verifier-checks.md").read_text("utf-8")
ROWS = re.findall(r"^\| `(.+?)` \| (.+?) \| `(.+?)` \|$", CLAIMS, re.M)
NAMED = re.compile(r"`(tests/[\w/]+\.py)(?:::(\w+))?`")
SOURCE = re.compile(r"passed\(\s*(?:f?\"([^\"]*)\"|text)")


def patterns() -> list[re.Pattern[str]]:
    return [
        re.compile(".*".join(re.escape(part) for part in line.split("{…}"))) for line, _, _ in ROWS
    ]


def test_the_page_names_tests_that_exist() -> None:
    named = NAMED.findall(CLAIMS)
    assert len(named) >= 10
    for path, function in named:
        text = (ROOT / path).read_text("utf-8")
        assert not function or f"def {function}(" in text, f"{path}::{function}"


@pytest.mark.slow
def test_every_passing_line_is_a_documented_claim() -> None:
    known = patterns()
    reports = [report_on(PARCEL, PARCEL_TOML)]
    for path in sorted((TESTS / "programs").glob("*/app.cell")):
        program = load(path).program
        assert program is not None
        manifest, _ = load_manifest(path)
        reports += [verify([program], manifest, lambda _: True)]
        reports += [verify([program], Manifest(), lambda _: False)]
    lines = {c.message for r in reports for c in r.checks if c.status == "pass"}
    lines |= {v.message for r in reports for v in r.verdicts if v.passed}
    lines |= {
        c.message for r in reports for s in r.survivals for c, _ in s.checks if c.status == "pass"
    }
    assert len(lines) > 50
    assert not [line for line in lines if not any(p.fullmatch(line) for p in known)]


def test_every_pass_message_in_the_source_is_documented() -> None:
    """Includes messages that no example prints. Each is matched by its first words."""
    missing = []
    for path in sorted((ROOT / "somac" / "verify").rglob("*.py")):
        for text in SOURCE.findall(path.read_text("utf-8")):
            words = re.split(r"[{(\[`]", text)[0].strip()
            if len(words) > 3 and words not in CLAIMS:
                missing.append(f"{path.name}: {text}")
    assert not missing


def test_unimplemented_guarantees_are_marked_in_the_docs() -> None:
    from somart.core.protocols.capabilities import CAPABILITIES

    pending = [name for name, c in CAPABILITIES.items() if not c.delivered]
    assert CLAIMS.count("Not yet") == (2 if pending else 0)  # its two rows
