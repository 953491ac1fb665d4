"""Composition checks: signals inside an interior."""

from collections.abc import Iterator

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.program import handlers_of, sections
from ....resolve.code.bodies import statement_bodies
from ....resolve.code.call_syntax import calls, literal_string
from ..results.report import CheckResult, ReportBlock, passed, warned


def composition_blocks(cell: n.Cell) -> Iterator[ReportBlock]:
    """Yield a block for each interior whose cells exchange signals or are expected to."""
    for interior in sections(cell, n.Interior):
        checks = tuple(_composition(cell, interior))
        if checks:
            yield ReportBlock(f"{cell.name}/composition", checks=checks)


def _composition(parent: n.Cell, interior: n.Interior) -> Iterator[CheckResult]:
    emitted = list(dict.fromkeys(_emitted(parent, interior)))
    handled = [(cell.name, name) for cell in interior.cells for name in handlers_of(cell)]
    matched = [
        (emitter, signal)
        for emitter, signal in emitted
        if any(name == signal and cell != emitter for cell, name in handled)
    ]
    lost = [pair for pair in emitted if pair not in set(matched)]
    exposed = _exposed(parent)
    orphans = [
        (cell, name)
        for cell, name in handled
        if not name.startswith("_")
        and name not in exposed
        and not any(signal == name and emitter != cell for emitter, signal in emitted)
    ]
    if matched and not lost and not orphans:
        yield passed(f"composition: {len(matched)} signal pairs verified, 0 undelivered, 0 orphans")
        return
    if matched:
        yield passed(f"composition: {len(matched)} signal pairs matched")
    for emitter, signal in lost:
        yield warned(
            f"composition: cell '{emitter}' emits signal '{signal}' but no sibling handles it"
        )
    for cell, name in orphans:
        yield warned(
            f"composition: cell '{cell}' handles signal '{name}' but no sibling emits it and parent"
            " face doesn't expose it"
        )


def _emitted(parent: n.Cell, interior: n.Interior) -> Iterator[tuple[str, str]]:
    """Yield (emitter, signal) for the interior cells' bodies, then the parent's `runtime`."""
    for child in interior.cells:
        for body in statement_bodies(child):
            for node in walk(body.block):
                if isinstance(node, n.Emit):
                    yield child.name, node.name


def _exposed(parent: n.Cell) -> set[str]:
    """Return the signals that reach the interior through the parent's face or a `delegate`."""
    names = {
        d.name
        for face in sections(parent, n.Face)
        for d in face.declarations
        if isinstance(d, n.Signature) and d.kind == "signal"
    }
    for body in statement_bodies(parent):
        for call in calls(walk(body.block)):
            if call.name == "delegate" and len(call.args) >= 2:
                names.add(literal_string(call.args[1]) or "")
    return names
