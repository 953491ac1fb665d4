"""Lists every skipped test with its reason, and fails those that CI must not skip.

A test is skipped if the machine lacks what it needs. As root under `CI`, everything can be
installed, so a skip would hide that nobody runs the test. There it is a failure, unless the test is
marked `may_skip`.
"""

import os
from collections import Counter, defaultdict

import pytest


def forbids_skips(environment, user):
    return environment.get("CI", "").lower() not in ("", "0", "false") and user == 0


def _reason(report):
    return report.longrepr[2].removeprefix("Skipped: ")


def _fail_if_required(node, report):
    is_skip = report.skipped and not hasattr(report, "wasxfail")
    if (
        is_skip
        and not node.get_closest_marker("may_skip")
        and forbids_skips(os.environ, os.geteuid())
    ):
        report.outcome = "failed"
        report.longrepr = f"{_reason(report)}\nroot under CI has to run this test, not to skip it"
    return report


def pytest_configure(config):
    config.addinivalue_line("markers", "may_skip: needs something that CI cannot always provide")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    return _fail_if_required(item, (yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    return _fail_if_required(collector, (yield))


def pytest_terminal_summary(terminalreporter):
    tests_by_reason = defaultdict(Counter)
    for report in terminalreporter.stats.get("skipped", []):
        tests_by_reason[_reason(report)][report.nodeid.partition("[")[0]] += 1
    for reason, tests in sorted(tests_by_reason.items()):
        terminalreporter.write_line(f"skipped {tests.total()}: {reason}", yellow=True)
        for name, cases in sorted(tests.items()):
            terminalreporter.write_line(f"  {name}" + (f" ({cases} cases)" if cases > 1 else ""))
