"""Puts the access table of a program together. It needs no solver."""

from __future__ import annotations

from collections.abc import Callable

from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.access.entry_names import route_name
from ..workflows.sequential import without_generated_code
from .copies import CopyFinder
from .declarations import declaration_entries
from .routes import RouteRecorder, entry_points
from .slots import helper_sources, named_slots, slot_entry
from .table import Table


def table_of(
    program: Program,
    manifest: Manifest | None = None,
    on_route: Callable[[int, int], object] | None = None,
) -> Table:
    """Return the table of a program that passes `check`, with an entry for every route.

    `on_route` gets the number of each route as it begins, and their total.
    """
    program = without_generated_code(program)
    slots = {name: slot_entry(program, *found) for name, found in named_slots(program).items()}
    copies = CopyFinder(program)
    routes = dict(declaration_entries(program, manifest or Manifest()))
    bodies = entry_points(program)
    for number, body in enumerate(bodies, 1):
        if on_route:
            on_route(number, len(bodies))
        name = route_name(body)
        while name in routes:  # timers with the same period
            name += "'"
        routes[name] = RouteRecorder(program, body, copies).entry()
    return Table(dict(sorted(slots.items())), helper_sources(program), dict(sorted(routes.items())))
