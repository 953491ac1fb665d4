"""The errors of several nodes on one page."""

from __future__ import annotations

import json

import pytest

from somart.running.troubles import Report, Trouble, as_text, from_text, pressing

TIMER = Trouble("Shop", "every 1000ms", "app.cell:9", True, False, True, "no", 3, 1_000, 5_000)
FAILS = Report("1a2b", None, [TIMER], {})


@pytest.mark.parametrize(("well_at", "shown"), [(4_000, [(TIMER, ["n1"])]), (6_000, [])])
def test_a_timer_is_mended_once_the_next_leader_has_run_it(well_at: int, shown: object) -> None:
    leader = Report("1a2b", None, [], {"Shop.every 1000ms": well_at})
    assert list(pressing({"n1": FAILS, "n2": leader})) == shown


def test_a_report_of_a_later_version_is_read() -> None:
    sent = json.loads(as_text(FAILS))
    sent["more"] = sent["troubles"][0]["more"] = 1
    assert from_text(json.dumps(sent)) == FAILS


@pytest.mark.parametrize("text", ["", "[]", "{}", as_text(FAILS).replace("5000", '"soon"')])
def test_what_is_no_report_is_passed_over(text: str) -> None:
    assert from_text(text) is None
