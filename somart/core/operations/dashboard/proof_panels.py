"""The dashboard's verification panels: the build's proofs, invariants and promises.

A program served from source carries the checker's results in `ProgramSpec.evidence`. A built
package has a certificate instead, so its panels show only what its classes declare.
"""

import json
from collections.abc import Iterator
from html import escape
from typing import Any

from ...base.build_certificate import CERTIFICATE
from ...txn.cell import Cell
from ...txn.program import ProgramSpec


def proofs_line(spec: ProgramSpec) -> dict[str, str]:
    """Summarize the program's verification results as `level` and `text`.

    The results come from a build's certificate. A program served from source has none.
    """
    path = None if spec.folder is None else spec.folder / CERTIFICATE
    try:
        found = {} if path is None else json.loads(path.read_bytes())["verify"]
        checks = found.get("checks", {})
    except OSError, ValueError, KeyError, AttributeError:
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
        is_open = "inconclusive" in verdicts or "unchecked" in verdicts
        return {"level": "warn" if is_open else "ok", "text": text}
    return {"level": "bad", "text": f"{text} `soma verify` fails: {'; '.join(failed)[:300]}"}


def on_stored_data(line: dict[str, str], rules: list[dict[str, Any]]) -> dict[str, str]:
    """Return a `proofs_line` that is a warning until the stored rows are known to be valid."""
    if line["level"] != "ok" or all(one["state"] in ("holds", "validated") for one in rules):
        return line
    return {"level": "warn", "text": f"{line['text']} They assume valid stored data: see Rules."}


def results_panel(spec: ProgramSpec, cell: type[Cell]) -> str:
    """Return the HTML of a cell's invariants and promises."""
    rows = "".join(
        f"<tr><td>{escape(name)}</td><td>{escape(verdict)}</td></tr>"
        for name, verdict in _verdicts(spec, cell)
    )
    return f"<h3>Results</h3><table>{rows}</table>" if rows else ""


def _verdicts(spec: ProgramSpec, cell: type[Cell]) -> Iterator[tuple[str, str]]:
    for rule in cell.soma_invariants.values():
        yield f"invariant: {rule.source}", "checked at runtime"
    for promise in spec.promises.get(cell.soma_name, ()):
        yield f"promise: {promise}", "enforced by checker"


# --- machine-readable data ------------------------------------------------------------------------


def data_block(spec: ProgramSpec) -> str:
    """Return a script element with the displayed cell data as a JSON array, for use by tools."""
    text = json.dumps([_data(spec, cell) for cell in spec.live], ensure_ascii=False)
    quoted = text.replace("<", "\\u003c")
    return f'<script type="application/json" id="soma-cells">{quoted}</script>'


def _data(spec: ProgramSpec, cell: type[Cell]) -> dict[str, Any]:
    return {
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
        "results": [{"name": name, "verdict": verdict} for name, verdict in _verdicts(spec, cell)],
    }
