"""Generation of pytest files that replay counterexamples."""

import re
from collections.abc import Iterable

from ....codegen.python.templates import render
from ...model_checker.counterexample_tests import MARK
from ...model_checker.results.findings import Finding
from ..model.findings import TracedFinding


def emitted_tests(findings: Iterable[Finding], source: str) -> dict[str, str]:
    """Return the test sources by file name. `source` is the program's path relative to them."""
    files: dict[str, str] = {}
    for finding in findings:
        if isinstance(finding, TracedFinding) and _is_replayable(finding):
            stem = re.sub(r"[^a-z0-9]+", "_", finding.prop.lower()).strip("_")[:80]
            name = f"test_data_{stem}"
            while f"{name}.py" in files:
                name += "_"
            files[f"{name}.py"] = render(
                "tests/rule.py.j2",
                mark=MARK,
                source=source,
                name=name,
                rule=finding.prop,
                steps=finding.trace,
            )
    return files


def _is_replayable(finding: TracedFinding) -> bool:
    """Return whether the finding has a trace that violates a property."""
    return finding.status != "pass" and bool(finding.prop and finding.trace)
