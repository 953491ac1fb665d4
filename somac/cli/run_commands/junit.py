"""JUnit XML output of test cell results, for CI systems."""

import re
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree

from somart.cell_tests.entry import CheckOutcome, TestResult

_NO_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def write_junit(result: TestResult, path: Path) -> None:
    """Write a test suite per test cell or file, and a test case per check. Raises OSError."""
    root = ElementTree.Element("testsuites", _counts(result.outcomes))
    cells: dict[str, list[CheckOutcome]] = defaultdict(list)
    for outcome in result.outcomes:
        cells[outcome.cell].append(outcome)
    for cell, outcomes in cells.items():
        suite = ElementTree.SubElement(root, "testsuite", {"name": cell, **_counts(outcomes)})
        for outcome in outcomes:
            _add_case(suite, outcome)
    path.parent.mkdir(parents=True, exist_ok=True)
    ElementTree.ElementTree(root).write(path, "utf-8", xml_declaration=True)


def _counts(outcomes: tuple[CheckOutcome, ...] | list[CheckOutcome]) -> dict[str, str]:
    failed = sum(bool(outcome.failure) for outcome in outcomes)
    seconds = sum(outcome.seconds for outcome in outcomes)
    return {"tests": str(len(outcomes)), "failures": str(failed), "time": f"{seconds:.3f}"}


def _add_case(suite: ElementTree.Element, outcome: CheckOutcome) -> None:
    about = {"classname": outcome.cell, "name": outcome.text, "time": f"{outcome.seconds:.3f}"}
    if outcome.line:
        about |= {"file": outcome.file, "line": str(outcome.line)}
    case = ElementTree.SubElement(suite, "testcase", {k: _clean(v) for k, v in about.items()})
    if outcome.failure:
        failure = ElementTree.SubElement(case, "failure", {"message": _clean(outcome.failure)})
        failure.text = _clean("\n".join(outcome.details))


def _clean(text: str) -> str:
    """Replace the control characters and lone surrogates that XML cannot represent."""
    return _NO_XML.sub("\N{REPLACEMENT CHARACTER}", text)
