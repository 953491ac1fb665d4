"""`soma new --template product` passes its checks. test_starter_pages.py uses it in a browser."""

import re

import pytest

from tests.support.commands import run_soma

pytestmark = pytest.mark.slow

OUTAGE = """test "a link survives an outage of the mail provider" {
    MAIL_URL = "smtp://mail.example"
    SITE_URL = "https://shop.example"
    stub("smtp", failure("reset"), failure("refused"), ())
    request_link("ann@example.com")
    advance_clock(10min)
    let token = split(calls("smtp")[2].mail.text, "token=")[1]
    assert set_password("ann@example.com", token, "earl-grey").email == "ann@example.com"
}
"""


@pytest.fixture
def project(tmp_path):
    run_soma("new", "notebook", "--template", "product", cwd=tmp_path).check()
    return tmp_path / "notebook"


def test_every_property_is_proved_or_enforced(project):
    assert re.search(
        r"✓ \d+ proved, \d+ enforced; 0 warnings, 0 failures",
        run_soma("verify", "--strict", cwd=project, timeout=None).check().out,
    )


def test_its_tests_pass_and_mail_is_retried(project):
    (project / "tests" / "outage.cell").write_text(OUTAGE)
    assert "26 passed, 0 failed" in run_soma("test", cwd=project).check().out
