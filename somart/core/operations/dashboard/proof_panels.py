"""The dashboard's verification panels: badges, memory budget and results.

A program served from source carries the checker's results in `ProgramSpec.evidence`. A built
package has a certificate instead, so its panels show only what its classes declare.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from html import escape
from typing import Any

from ...base.build_certificate import CERTIFICATE
from ...base.units import format_size
from ...model.program_spec import CellEvidence
from ...txn.cell import Cell
from ...txn.program import ProgramSpec

_PARTS = {
    "slots": "slots",
    "handler": "handler peak",
    "state": "state machine",
    "runtime": "runtime",
}


def proofs(cell: type[Cell], evidence: CellEvidence | None) -> tuple[str, str]:
    """Return the HTML of a cell's badge and of its panels: budget, handler peaks and results."""
    if evidence is None:
        return "", _results(cell, evidence)
    kind = evidence.badge
    badge = f'<span class="badge {kind}">memory: {kind}</span>'
    return badge, _budget(evidence) + _peaks(evidence) + _results(cell, evidence)


def proofs_line(spec: ProgramSpec) -> dict[str, str]:
    """Summarize the program's verification results as `level` and `text`.

    The results come from a build's certificate. A program served from source has none.
    """
    path = None if spec.folder is None else spec.folder / CERTIFICATE
    try:
        found = {} if path is None else json.loads(path.read_bytes())["verify"]
        checks = found.get("checks", {})
    except (OSError, ValueError, KeyError, AttributeError):
        found, checks = {}, {}
    if not found:
        text = "No verification results: only a package from `soma build` includes them."
        return {"level": "warn", "text": text}
    results = [*found.get("properties", ()), *found.get("rules", ())]
    failed = [one.get("property") or one["demand"] for one in results if not one["passed"]]
    counts = ", ".join(f"{count} {name}" for name, count in checks.items())
    verdicts = ", ".join(f"{count} {name}" for name, count in found.get("verdicts", {}).items())
    text = f"Proofs of this build: {counts}."
    if verdicts:
        text += f" Properties: {verdicts}."
    if found.get("passed") and not failed:
        if found.get("partial"):
            more = "Only required proofs were checked: `soma build --verify` checks all properties."
            return {"level": "warn", "text": f"{text} {more}"}
        return {"level": "warn" if "inconclusive" in verdicts else "ok", "text": text}
    return {"level": "bad", "text": f"{text} `soma verify` fails: {'; '.join(failed)[:300]}"}


def on_stored_data(line: dict[str, str], rules: list[dict[str, Any]]) -> dict[str, str]:
    """Return a `proofs_line` that is a warning until the stored rows are known to be valid."""
    if line["level"] != "ok" or all(one["state"] in ("holds", "validated") for one in rules):
        return line
    return {"level": "warn", "text": f"{line['text']} They assume valid stored data: see Rules."}


def _budget(evidence: CellEvidence) -> str:
    whole = max(evidence.total, evidence.declared or 0, 1)
    sizes = {part: getattr(evidence, part) for part in _PARTS}
    legend = ", ".join(f"{_PARTS[part]} {format_size(size)}" for part, size in sizes.items())
    declared = "none" if evidence.declared is None else format_size(evidence.declared)
    return (
        f'<h3>Memory budget</h3><meter min="0" max="{whole}" value="{evidence.total}" '
        f'aria-label="peak of the budget"></meter>'
        f"<p>{legend}; estimated peak {format_size(evidence.total)}, declared {declared}</p>"
    )


def _peaks(evidence: CellEvidence) -> str:
    rows = "".join(
        f"<tr><td><code>{escape(name)}</code></td><td>{format_size(peak)}</td></tr>"
        for name, peak in evidence.handlers.items()
    )
    return f"<h3>Handler peaks</h3><table>{rows}</table>" if rows else ""


def _results(cell: type[Cell], evidence: CellEvidence | None) -> str:
    rows = "".join(
        f"<tr><td>{escape(name)}</td><td>{escape(verdict)}</td></tr>"
        for name, verdict in _verdicts(cell, evidence)
    )
    return f"<h3>Results</h3><table>{rows}</table>" if rows else ""


def _verdicts(cell: type[Cell], evidence: CellEvidence | None) -> Iterator[tuple[str, str]]:
    if evidence is not None:
        yield "memory budget", _budget_verdict(evidence)
    for rule in cell.soma_invariants.values():
        yield f"invariant: {rule.source}", "checked at runtime"
    if evidence is not None:
        for promise in evidence.promises:
            yield f"promise: {promise}", "enforced by checker"


def _budget_verdict(evidence: CellEvidence) -> str:
    if evidence.declared is None:
        return "none declared"
    if evidence.unbounded:
        return "not bounded: " + "; ".join(evidence.unbounded)
    relation = "≤" if evidence.total <= evidence.declared else ">"
    return (
        f"peak {format_size(evidence.total)} {relation} declared {format_size(evidence.declared)}"
    )


# --- machine-readable data ------------------------------------------------------------------------


def data_block(spec: ProgramSpec) -> str:
    """Return a script element with the displayed cell data as a JSON array, for use by tools."""
    text = json.dumps([_data(spec, cell) for cell in spec.live], ensure_ascii=False)
    quoted = text.replace("<", "\\u003c")
    return f'<script type="application/json" id="soma-cells">{quoted}</script>'


def _data(spec: ProgramSpec, cell: type[Cell]) -> dict[str, Any]:
    evidence = spec.evidence.get(cell.soma_name)
    found: dict[str, Any] = {
        "name": cell.soma_name,
        "machines": [
            {
                "name": machine.name,
                "initial": machine.initial,
                "states": list(machine.states),
                "transitions": [
                    {"from": a.source, "to": a.target, "guarded": a.guard is not None}
                    for a in machine.arrows
                ],
            }
            for machine in cell.soma_machines.values()
        ],
        "results": [
            {"name": name, "verdict": verdict} for name, verdict in _verdicts(cell, evidence)
        ],
    }
    if evidence is not None:
        sizes = {part: getattr(evidence, part) for part in _PARTS}
        found["badge"] = evidence.badge
        found["budget"] = {**sizes, "declared": evidence.declared}
        found["handlers"] = dict(evidence.handlers)
    return found
