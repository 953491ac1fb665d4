"""SVG diagrams of state machines.

States are stacked vertically so that no edge crosses a state. Edges that skip states curve to the
right, and back edges to the left.
"""

from html import escape

from ..frontend import nodes as n

_ROW, _HEIGHT, _LETTER = 64, 30, 9  # in pixels: row spacing, state height, character width
_BEND = 26  # extra pixels of curvature for each state that an edge passes
_HEAD = (
    '<defs><marker id="head" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="7" markerHeight="7"'
    ' orient="auto"><path d="M0 0 8 4 0 8"/></marker></defs>'
)


def render_diagram(machine: n.Machine) -> str:
    """Render the SVG. The initial state has a thick border, and guarded transitions are dashed."""
    rows = {state: row for row, state in enumerate(_in_order(machine))}
    half = max(map(len, rows)) * _LETTER // 2 + 14
    steps = [(rows[a.source], rows[a.target], a.guard is not None) for a in machine.transitions]
    left = _BEND * max((start - end for start, end, _ in steps), default=0)
    right = _BEND * max((end - start for start, end, _ in steps), default=0)
    left, right = half + max(left, _BEND) + _BEND, half + max(right, 0) + _BEND
    width, height = left + right, len(rows) * _ROW
    return (
        f'<svg class="life" width="{width}" viewBox="{-left} {-_ROW // 2} {width} {height}"'
        f' role="img" aria-label="The states of {escape(machine.name)}">{_HEAD}'
        + "".join(_edge(*step, half) for step in steps)
        + "".join(_state(name, row, half, name == machine.initial) for name, row in rows.items())
        + "</svg>"
    )


def _in_order(machine: n.Machine) -> list[str]:
    """Return the states depth-first from the initial one, then `*` and the remaining states."""
    found, waiting = dict[str, None](), [a.source for a in reversed(machine.transitions)]
    waiting.append(machine.initial)
    while waiting:
        state = waiting.pop()
        if state not in found:
            found[state] = None
            waiting += (a.target for a in reversed(machine.transitions) if a.source == state)
    return list(found)


def _state(name: str, row: int, half: int, initial: bool) -> str:
    kind = "initial" if initial else "any" if name == "*" else ""
    top = row * _ROW - _HEIGHT // 2
    return (
        f'<rect class="{kind}" x="{-half}" y="{top}" width="{2 * half}" height="{_HEIGHT}" rx="8"/>'
        f'<text y="{row * _ROW}">{"any" if name == "*" else escape(name)}</text>'
    )


def _edge(start: int, end: int, guarded: bool, half: int) -> str:
    if end == start + 1:
        path = f"M0 {start * _ROW + _HEIGHT // 2} V{end * _ROW - _HEIGHT // 2}"
    else:
        side = 1 if end > start else -1
        edge, far = side * half, side * (half + _BEND * (abs(end - start) + 1))
        leaves, arrives = start * _ROW + side * 6, end * _ROW - side * 6
        path = f"M{edge} {leaves} C{far} {leaves} {far} {arrives} {edge} {arrives}"
    style = "arrow guarded" if guarded else "arrow"
    return f'<path class="{style}" d="{path}" marker-end="url(#head)"/>'
