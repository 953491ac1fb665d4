"""docs/reference/diagnostics.md matches the diagnostic catalogs."""

from __future__ import annotations

from pathlib import Path

from somac.check.codes import CODES as CHECK_CODES
from somac.check.codes import TABLES
from somac.check.diagnostics_doc import page
from somac.frontend.codes import CODES as FRONTEND_CODES

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "diagnostics.md"


def test_no_code_stands_for_two_things() -> None:
    codes = [info.code for table in TABLES for info in table]
    assert sorted(codes) == sorted(CHECK_CODES)


def test_the_page_is_up_to_date() -> None:
    assert PAGE.read_text("utf-8") == page(), "run python -m somac.check.diagnostics_doc"


def test_the_catalogs_share_no_code_and_explain_each() -> None:
    assert not FRONTEND_CODES.keys() & CHECK_CODES.keys()
    for code, info in {**FRONTEND_CODES, **CHECK_CODES}.items():
        assert code == info.code
        assert info.title
        assert info.explanation.endswith(".")
