"""What breaks a rule, as a pytest file that goes the same way again."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ..verify.findings import Finding
from .counterexample_report import TracedFinding

MARK = "Written by `soma verify --emit-tests`"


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
            files[f"{name}.py"] = _test_source(found, name, source)
    return files


def _is_replayable(found: TracedFinding) -> bool:
    """Whether there is a way that breaks a demand."""
    return found.status != "pass" and bool(found.demand and found.way)


def _test_source(found: TracedFinding, name: str, source: str) -> str:
    demand = "".join(c if c.isprintable() and c not in '"\\' else " " for c in found.demand)
    lines = [
        f'"""It does not hold that: {demand}',
        "",
        f"{MARK}. It passes while these steps break the rule. Once that is",
        "mended it fails: write `assert not why` then, and keep it.",
        '"""',
        "",
        "from pathlib import Path",
        "",
        "from somac.explore.replay import broken_after",
        "",
        f"SOURCE = Path(__file__).resolve().parent / {source!r}",
        "STEPS = [",
        *(f"    {step.title!r}," for step in found.way),
        "]",
        "",
        "",
        f"def {name}() -> None:",
        f"    why = broken_after(SOURCE, {found.demand!r}, STEPS)",
        "    assert why",
    ]
    return "\n".join(lines) + "\n"
