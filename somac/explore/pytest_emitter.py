"""What breaks a rule, as a pytest file that goes the same way again."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ..codegen.counterexample_tests import MARK
from ..codegen.templates import render
from ..verify.findings import Finding
from .counterexample_report import TracedFinding


def emitted_tests(findings: Iterable[Finding], source: str) -> dict[str, str]:
    """The texts of the tests by file name. `source` is the program's path as seen from their
    folder."""
    files: dict[str, str] = {}
    for found in findings:
        if isinstance(found, TracedFinding) and _is_replayable(found):
            stem = re.sub(r"[^a-z0-9]+", "_", found.demand.lower()).strip("_")[:80]
            name = f"test_data_{stem}"
            while f"{name}.py" in files:
                name += "_"
            files[f"{name}.py"] = render(
                "tests/rule.py.j2",
                mark=MARK,
                source=source,
                name=name,
                rule=found.demand,
                steps=found.way,
            )
    return files


def _is_replayable(found: TracedFinding) -> bool:
    """Whether there is a way that breaks a demand."""
    return found.status != "pass" and bool(found.demand and found.way)
