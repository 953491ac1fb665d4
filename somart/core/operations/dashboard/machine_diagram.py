"""The dashboard's diagram of a state machine."""

from html import escape
from math import cos, pi, sin

from ...model.program_spec import TransitionSpec
from ...txn.machines.entity_state_machine import MachineDecl

_MIDDLE, _RADIUS, _STATE = 150, 110, 24


def machine_svg(machine: MachineDecl) -> str:
    """Render a state machine as SVG, with its states on a circle.

    The initial state has a thick border and guarded transitions are dashed. Wildcard (`*`)
    transitions start at the center and have a different color.
    """
    locations = {"*": (float(_MIDDLE), float(_MIDDLE))}
    for index, state in enumerate(machine.states):
        angle = 2 * pi * index / len(machine.states) - pi / 2
        locations[state] = (_MIDDLE + _RADIUS * cos(angle), _MIDDLE + _RADIUS * sin(angle))
    transitions = "".join(_arrow(transition, locations) for transition in machine.arrows)
    wild = any(transition.source == "*" for transition in machine.arrows)
    states = "".join(
        _state(name, location, name == machine.initial)
        for name, location in locations.items()
        if wild or name != "*"
    )
    head = escape(f"head-{machine.name}")
    margin = max(0, 4 * max(map(len, locations)) + _RADIUS - _MIDDLE)  # for long names
    return (
        f"<h3>{escape(machine.name)}</h3>"
        f'<svg viewBox="{-margin} 0 {2 * (_MIDDLE + margin)} {2 * _MIDDLE}" role="img" '
        f'aria-label="state machine {escape(machine.name)}"><defs><marker id="{head}" '
        'viewBox="0 0 8 8" refX="8" refY="4" markerWidth="8" markerHeight="8" orient="auto">'
        '<path d="M0 0 8 4 0 8"/></marker></defs>'
        f'<g marker-end="url(#{head})">{transitions}</g>{states}</svg>'
    )


def _state(name: str, position: tuple[float, float], initial: bool) -> str:
    x, y = position
    kind = ' class="initial"' if initial else ""
    radius = _STATE / 3 if name == "*" else _STATE
    return (
        f'<circle{kind} cx="{x:.0f}" cy="{y:.0f}" r="{radius:.0f}"/>'
        f'<text x="{x:.0f}" y="{y + 4:.0f}">{escape(name)}</text>'
    )


def _arrow(transition: TransitionSpec, locations: dict[str, tuple[float, float]]) -> str:
    kinds = []
    if transition.source == "*":
        kinds.append("wildcard")
    if transition.guard is not None:
        kinds.append("guarded")
    (x1, y1), (x2, y2) = locations[transition.source], locations[transition.target]
    length = ((x2 - x1) ** 2 + (y2 - y1) ** 2) ** 0.5
    if length == 0:  # self-loop, drawn at the upper right
        path = f"M{x1 + 8:.0f} {y1 - 22:.0f} c10 -26 36 -8 16 14"
    else:
        dx, dy = (x2 - x1) / length * _STATE, (y2 - y1) / length * _STATE
        bend = f"{(x1 + x2) / 2 - dy:.0f} {(y1 + y2) / 2 + dx:.0f}"
        path = f"M{x1 + dx:.0f} {y1 + dy:.0f} Q{bend} {x2 - dx:.0f} {y2 - dy:.0f}"
    return f'<path class="{" ".join(kinds)}" d="{path}"/>'
