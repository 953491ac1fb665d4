"""The errors of several nodes, combined on one dashboard."""

import json

import pytest

from somart.core.operations.status.error_stats import (
    ErrorStat,
    NodeReport,
    decode_report,
    encode_report,
    urgent_errors,
)

TIMER = ErrorStat("Shop", "every 1000ms", "app.cell:9", True, False, True, "no", 3, 1_000, 5_000)
FAILS = NodeReport("1a2b", None, [TIMER], {})


@pytest.mark.parametrize(("well_at", "shown"), [(4_000, [(TIMER, ["n1"])]), (6_000, [])])
def test_a_timer_error_clears_once_the_next_leader_has_run_it(well_at: int, shown: object) -> None:
    leader = NodeReport("1a2b", None, [], {"Shop.every 1000ms": well_at})
    assert list(urgent_errors({"n1": FAILS, "n2": leader})) == shown


def test_a_report_of_a_later_version_is_read() -> None:
    sent = json.loads(encode_report(FAILS))
    sent["more"] = sent["troubles"][0]["more"] = 1
    assert decode_report(json.dumps(sent)) == FAILS


@pytest.mark.parametrize("text", ["", "[]", "{}", encode_report(FAILS).replace("5000", '"soon"')])
def test_an_invalid_report_is_ignored(text: str) -> None:
    assert decode_report(text) is None
