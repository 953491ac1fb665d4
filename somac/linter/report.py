"""The output formats of `soma lint`, as pure functions of the findings."""

from __future__ import annotations

import json
from collections.abc import Sequence

from .findings import Lint


def json_report(lints: Sequence[Lint]) -> str:
    """Return `{"lints": […]}` with two-space indentation and sorted keys."""
    rows = [
        {
            **({"file": lint.file} if lint.file else {}),
            "line": lint.line,
            "message": lint.message,
            "rule": lint.rule,
            "severity": lint.severity,
            "suggestion": lint.suggestion,
        }
        for lint in lints
    ]
    return json.dumps({"lints": rows}, indent=2, ensure_ascii=False)


def text_report(lints: Sequence[Lint], path: str) -> str:
    """Return each finding with its suggestion, followed by the total."""
    lines = []
    for lint in lints:
        lines.append(f"{lint.severity}: {lint.message} [{lint.rule}]")
        lines.append(f"  --> {lint.file or path}:{lint.line}")
        lines.append(f"  = hint: {lint.suggestion}")
    lines.append(f"{len(lints)} lint(s)." if lints else "✓ No lints.")
    return "\n".join(lines)
