"""docs/contributing/claims.md covers every passing check and every guarantee in the manual, and the
tests that it names exist.
"""

from __future__ import annotations

import re

import pytest

from somac.load import load
from somac.manifest import Manifest, load_manifest
from somac.verify import verify
from tests.compiler.verify.verify_programs import PARCEL, PARCEL_TOML, report_on
from tests.support.paths import ROOT, TESTS

CLAIMS = (ROOT / "docs" / "contributing" / "claims.md").read_text("utf-8")
ROWS = re.findall(r"^\| `(.+?)` \| (.+?) \| `(.+?)` \|$", CLAIMS, re.M)
NAMED = re.compile(r"`(tests/[\w/]+\.py)(?:::(\w+))?`")
PROMISED = (
    "reference/operations.md",
    "reference/disaster-recovery.md",
    "reference/cluster-operation.md",
    "reference/cluster-security.md",
    "reference/routes.md",
    "reference/http-errors.md",
    "reference/rate-limits.md",
    "reference/event-streams.md",
    "reference/openapi.md",
    "reference/deployment-files.md",
    "reference/sessions.md",
    "reference/tokens.md",
    "reference/replication.md",
    "reference/command-line.md",
)
"""Pages for which every section needs a table of claims."""
SECTION = re.compile(r"^#{2,3} (?!Traps$)(.+)\n\n(?!#)", re.M)
TABLE = re.compile(
    r"^### \[(.+)\]\(\.\./([\w/-]+\.md)#(.+)\)\n\n\| Promise \| Test \|\n\|---\|---\|\n", re.M
)
PROMISE = re.compile(r"\| (?P<promise>[^|]+) \| (?P<tests>`tests/[^|]+`) \|")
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


def anchor(heading: str) -> str:
    """Return a heading's link anchor, as GitHub generates it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def test_each_manual_section_has_claims() -> None:
    """Traps and sections with only subsections need no table. On other pages, none does."""
    tables = {(page, heading): link for heading, page, link in TABLE.findall(CLAIMS)}
    sections = {
        (page, heading): anchor(heading)
        for page in {*PROMISED, *(page for page, _ in tables)}
        for heading in SECTION.findall((ROOT / "docs" / page).read_text("utf-8"))
    }
    assert tables.items() <= sections.items()
    assert not [place for place in sections.keys() - tables.keys() if place[0] in PROMISED]


def test_each_claim_names_a_test() -> None:
    for table in TABLE.finditer(CLAIMS):
        rows = CLAIMS[table.end() :].partition("\n\n")[0].splitlines()
        assert rows, table[1]
        for row in rows:
            found = PROMISE.fullmatch(row)
            assert found is not None, row
            for test in found["tests"].split(", "):
                named = NAMED.fullmatch(test)
                assert named is not None, test
                path, function = named.groups()
                assert function, f"{path}: which of its tests?"
                assert f"def {function}(" in (ROOT / path).read_text("utf-8"), test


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
