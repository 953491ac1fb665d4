"""The document outline and code lenses."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from ..frontend import nodes as n
from ..frontend.declarations.absent_callers import written_name
from ..frontend.declarations.migrations import conversions_of
from ..frontend.declarations.tenant_slots import implied_handlers
from ..frontend.linking.migration_files import without_migration_files
from ..frontend.program import Program, handlers_of, sections, slots_of, stated_rules
from ..frontend.source import Span
from ..reports.query_plans import plans
from ..resolve.code.effects import describe_effects
from ..workflows.control_flow import steps_in
from ..workflows.sequential import without_generated_code


@dataclass(frozen=True)
class OutlineEntry:
    """An outline entry with its children."""

    name: str
    kind: str
    span: Span
    detail: str = ""
    below: tuple[OutlineEntry, ...] = ()


def outline(program: Program) -> list[OutlineEntry]:
    """Return the settings and the cells of the main file, in source order."""
    program = without_migration_files(without_generated_code(program))
    interior = set(map(id, program.all_cells)) - set(map(id, program.cells))
    found = [OutlineEntry(name, "setting", one.span) for name, one in program.settings.items()]
    found += [OutlineEntry(one.name, "type", one.span) for one in program.modules[0].aliases]
    found += [_cell(cell, program) for cell in program.declared_cells if id(cell) not in interior]
    return sorted(
        (one for one in found if one.span.source is program.source), key=lambda one: one.span.start
    )


def _cell(cell: n.Cell, program: Program) -> OutlineEntry:
    return OutlineEntry(
        cell.name,
        "type" if cell.kind == "type" else "cell",
        cell.span,
        "",
        _child_entries(cell, program),
    )


def _workflow(flow: n.Workflow) -> OutlineEntry:
    steps = (OutlineEntry(x.name, "handler", x.span, f"step, {x.kind}") for x in steps_in(flow))
    return OutlineEntry(flow.name, "machine", flow.span, "workflow", tuple(steps))


def _child_entries(cell: n.Cell, program: Program) -> tuple[OutlineEntry, ...]:
    def entries() -> Iterator[OutlineEntry]:
        for slot in slots_of(cell).values():
            yield OutlineEntry(slot.name, "slot", slot.span, slot.type.name)
        for machine in sections(cell, n.Machine):
            yield OutlineEntry(machine.name, "machine", machine.span)
        conversions = {step.handler for _, step, _ in conversions_of(cell)}
        titles = {one.handler: f'policy "{one.name}"' for one in sections(cell, n.Policy)}
        titles |= {tenant.role: f"tenant {tenant.slot}" for tenant in sections(cell, n.Tenant)}
        for handler in _written_handlers(cell):
            if handler.name not in conversions and written_name(handler.name) == handler.name:
                yield OutlineEntry(titles.get(handler.name, handler.name), "handler", handler.span)
        for rule in stated_rules(cell):
            detail = ", ".join(rule.annotations)
            yield OutlineEntry(f'rule "{rule.name}"', "handler", rule.span, detail)
        for migration in sections(cell, n.Migration):
            yield OutlineEntry(f"migrate {migration.number}", "handler", migration.span)
        for interior in sections(cell, n.Interior):
            yield from (_cell(child, program) for child in interior.cells)

    flows = {x.node.span.start: _workflow(x.node) for x in program.workflows if x.cell == cell.name}
    others = (entry for entry in entries() if entry.span.start not in flows)
    return tuple(sorted((*others, *flows.values()), key=lambda entry: entry.span.start))


def _written_handlers(cell: n.Cell) -> list[n.Handler]:
    implied = implied_handlers(cell)
    own = (handler for name, handler in handlers_of(cell).items() if name not in implied)
    return [handler for handler in own if handler.page_role in ("", n.PAGE)]


def code_lenses(program: Program) -> list[tuple[Span, str]]:
    """Return the code lenses: each handler's effects, and the query plan of each row read."""
    program = without_generated_code(program)
    done = [
        (handler.span, " · ".join(describe_effects(program, cell, handler)))
        for cell in program.live
        for handler in _written_handlers(cell)
    ]
    return done + [(plan.location.span, plan.brief) for plan in plans(program)]
