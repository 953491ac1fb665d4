"""Puts the access table of a program together. It needs no solver."""

from collections.abc import Callable

from ...frontend.program import Program
from ...manifest import Manifest
from ...resolve.access.entry_names import route_name
from ...resolve.code.page_parts import forms_of_pages
from ...workflows.sequential import without_generated_code
from .copies import CopyFinder
from .declarations import declaration_entries
from .inputs import Inputs, path_tests
from .route_lines import Lines, RouteLines, indented, merge
from .routes import ProgramFacts, RouteRecorder, RouteTrace, entry_points
from .slots import helper_sources, named_slots, slot_entry
from .table import PART, Entry, Table, Use
from .twins import UPDATE, UseFinder, guards_by_target


def table_of(
    program: Program,
    manifest: Manifest | None = None,
    on_route: Callable[[int, int], object] | None = None,
) -> Table:
    """Return the table of a program that passes `check`, with an entry for every route.

    `on_route` gets the number of each route as it begins, and their total.
    """
    program = without_generated_code(program)
    bodies, traces = entry_points(program), dict[str, RouteTrace]()
    for number, body in enumerate(bodies, 1):
        if on_route:
            on_route(number, len(bodies))
        name = route_name(body)
        while name in traces:  # timers with the same period
            name += "'"
        traces[name] = RouteTrace(program, body)
    covered = _covered_forms(program, traces)
    traces = {name: route for name, route in sorted(traces.items()) if name not in covered}
    finder = UseFinder(program)
    uses = {name: route.uses(finder) for name, route in traces.items()}
    slots = _slot_entries(program, [*own for own in uses.values()])
    facts = _facts(program, traces, slots)
    routes = dict(declaration_entries(program, manifest or Manifest()))
    routes |= {name: Entry("", is_recorded=False) for name in covered}
    recorders = {name: RouteRecorder(route, facts) for name, route in traces.items()}
    for name, recorder in recorders.items():
        routes[name] = recorder.entry()
        routes[name].uses = uses[name]
    return Table(
        slots,
        helper_sources(program),
        dict(sorted(facts.inputs.by_name.items())),
        dict(sorted(routes.items())),
        _shared_lines({name: recorder.lines for name, recorder in recorders.items()}),
    )


def _covered_forms(program: Program, traces: dict[str, RouteTrace]) -> set[str]:
    """Return the routes that show a button's form, and bypass no more than its page does.

    They repeat the page's guards and write nothing, so the page's entry speaks for them.
    """
    pages = {route_name(form): route_name(page) for form, page in forms_of_pages(program)}
    forms = pages.keys() & traces.keys()
    return {form for form in forms if traces[form].bypasses_only_as(traces[pages[form]])}


def _slot_entries(program: Program, uses: list[Use]) -> dict[str, Entry]:
    entries = {}
    for name, (cell, slot) in sorted(named_slots(program).items()):
        entries[name] = slot_entry(program, cell, slot)
        entries[name].named = guards_by_target(program, slot, [x for x in uses if x.slot == name])
    return entries


def _facts(
    program: Program, traces: dict[str, RouteTrace], slots: dict[str, Entry]
) -> ProgramFacts:
    inputs, paths = Inputs(program), set()
    for name, (_, slot) in named_slots(program).items():
        inputs.add_policies(name, slot)
    for name, route in traces.items():
        tests = route.tests()
        inputs.add(tests, f"`{name}`" if route.identifies else f"the guards of `{name}`")
        if route.identifies:
            paths |= path_tests(tests)
    inputs.add_sources([*route.writes for route in traces.values()])
    guarded = {
        f"{name}{PART}{target.split(PART)[2]}"
        for name, entry in slots.items()
        for target, guards in entry.named.items()
        if target.startswith(UPDATE + PART) and all(guards)
    }
    return ProgramFacts(inputs, CopyFinder(program), guarded, sorted(paths))


def _shared_lines(routes: dict[str, RouteLines]) -> dict[str, str]:
    """Return the lines of each shared helper, unless it is a route whose entry has them all."""
    merged: dict[str, Lines] = {}
    for route in routes.values():
        for name, lines in route.shared.items():
            merge(merged.setdefault(name, {}), lines)
    return {
        name: "\n".join(indented(lines))
        for name, lines in sorted(merged.items())
        if not (name in routes and {*indented(lines)} <= {*indented(routes[name].own)})
    }
