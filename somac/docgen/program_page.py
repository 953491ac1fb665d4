"""The documentation page of a program: its types and cells. Comments are rendered as Markdown."""

import re
from collections.abc import Iterable, Iterator, Sequence
from textwrap import indent

from ..frontend import nodes as n
from ..frontend.declarations.program_scale import top_level_scales
from ..frontend.declarations.settings import setting_text
from ..frontend.linking.migration_files import without_migration_files
from ..frontend.program import LoweredWorkflow, Program, handlers_of, sections, slots_of
from ..frontend.syntax.comments import comment_above
from ..frontend.syntax.printer import expr_text, signature_text, type_text
from ..resolve.annotations.routes import unrouted_handlers
from ..resolve.code.effects import describe_effects
from ..verify.access_table.table import Entry, Table, without_remark
from ..verify.access_table.table_file import recorded_routes
from ..workflows.control_flow import steps_in
from ..workflows.sequential import without_generated_code
from .state_diagram import render_diagram
from .static_site import SitePage

_BEHIND = re.compile(r"[ \t]*//(.*)")
_MARKUP = re.compile(r"([\\`*_\[\]<>#|])")


def program_page(program: Program, title: str, access: Table | None = None) -> SitePage:
    """Build a program's documentation page, omitting private handlers and test cells."""
    program = without_migration_files(without_generated_code(program))
    machines = [*sections(cell, n.Machine) for cell in program.live]
    blocks = [f"# {_escape_markdown(title)}", _head(program)]
    if scales := top_level_scales(program):
        blocks += ["## Replication", *(f"`{' '.join(_source_text(s).split())}`" for s in scales)]
    if settings := [
        (f"`{setting_text(one)}`".replace("|", "\\|"), _in_cell(one))
        for one in program.settings.values()
    ]:
        blocks += ["## Settings", _table(("variable", "description"), settings)]
    if access is not None:
        blocks += _access(access)
    for cell in program.live:
        blocks += _cell(program, cell, machines)
    blocks += _types(program)
    markdown = "\n\n".join(block for block in blocks if block)
    return SitePage(title, markdown, drawings=tuple(map(render_diagram, machines)))


def _access(table: Table) -> Iterator[str]:
    yield "## Access"
    yield "These policies apply through any route:"
    yield _listing(f"// {name}\n{entry.text}" for name, entry in table.slots.items())
    if routes := recorded_routes(table):
        yield "These routes have guards of their own, bypass the policies or copy protected values:"
        yield _listing(_route(name, entry) for name, entry in routes.items())
    if table.shared:
        yield "They call these helpers:"
        yield _listing(f"// {name}\n{text}" for name, text in table.shared.items())


def _route(name: str, entry: Entry) -> str:
    """Return the lines of a route under its paths and its access rule."""
    if not entry.heading:
        return f"// {name}\n{entry.text}"
    return f"// {name}: {entry.heading}\n{without_remark(entry.text)}".rstrip()


def _listing(parts: Iterable[str]) -> str:
    """Return a code block. Indentation, unlike a fence, cannot be closed by its content."""
    return indent("\n\n".join(parts), "    ", lambda _: True)


def _head(program: Program) -> str:
    """Return the comment at the top of the main file."""
    lines = []
    for line in program.source.text.split("\n"):
        if not line.startswith("//"):
            break
        lines.append(line.removeprefix("//").strip())
    return "\n".join(lines)


def _comment(node: n.Node) -> str:
    return comment_above(node.span.source, node.span.start)


def _cell(program: Program, cell: n.Cell, machines: list[n.Machine]) -> Iterator[str]:
    yield f"## {_escape_markdown(cell.name)}"
    if _comment(cell).split() != _head(program).split():
        yield _comment(cell)
    slots = [
        (f"`{slot.name}`", f"`{type_text(slot.type)}`", _properties(slot), _in_cell(slot))
        for slot in slots_of(cell).values()
    ]
    if slots:
        yield "### Memory"
        yield _table(("slot", "holds", "properties", "description"), slots)
    for tenant in sections(cell, n.Tenant):
        yield "### Tenant"
        yield _comment(tenant)
        yield f"```soma\n{tenant.span.text}\n```"
    flows = {flow.spec.name: flow for flow in program.workflows if flow.cell == cell.name}
    for machine in sections(cell, n.Machine):
        yield from _machine(machine, machines.index(machine), flows.get(machine.name))
    helpers = set(map(id, unrouted_handlers(program)))
    for handler in handlers_of(cell).values():
        if not (handler.name.startswith("_") or id(handler) in helpers):
            yield from _handler(program, cell, handler)
    timers = [part for part in cell.sections if isinstance(part, n.Every | n.After)]
    if timers:
        yield "### Timers"
    for timer in timers:
        head = timer.span.source.text[timer.span.start : timer.body.span.start]
        yield f"- `{' '.join(head.split())}` {_in_cell(timer)}"


def _in_cell(node: n.Node) -> str:
    """Return a node's trailing or preceding comment on one line, if the node starts its line."""
    text = node.span.source.text
    if text[: node.span.start].rpartition("\n")[2].strip():
        return ""
    behind = _BEHIND.match(text, node.span.end)
    return " ".join((behind[1] if behind else _comment(node)).split()).replace("|", "\\|")


def _source_text(node: n.Node) -> str:
    return node.span.source.text[node.span.start : node.span.end]


def _machine(machine: n.Machine, number: int, flow: LoweredWorkflow | None) -> Iterator[str]:
    yield f"### {'Workflow' if flow else 'State machine'} {_escape_markdown(machine.name)}"
    yield _comment(machine)
    yield f"drawing {number}"
    if flow:
        steps = [
            (step.name, "undo" if step.in_undo else step.kind, expr_text(node.value))
            for step, node in zip(flow.spec.steps, steps_in(flow.node), strict=True)
        ]
        yield _table(("step", "kind", "waits for"), [[*map(_escape_markdown, x)] for x in steps])
        return
    yield f"The initial state is `{machine.initial}`."
    transitions = [
        (
            _escape_markdown(a.source),
            _escape_markdown(a.target),
            _escape_markdown(expr_text(a.guard)) if a.guard else "",
        )
        for a in machine.transitions
    ]
    yield _table(("from", "to", "guard"), transitions)


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Render a Markdown table, omitting empty columns."""
    filled = [k for k in range(len(heads)) if any(row[k] for row in rows)]
    lines = [heads, ["---"] * len(heads), *rows] if rows else []
    return "\n".join(f"| {' | '.join(line[k] for k in filled)} |" for line in lines)


def _types(program: Program) -> Iterator[str]:
    types = [
        cell for cell in program.cells if cell.kind == "type" and not sections(cell, n.Setting)
    ]
    if types:
        yield "## Types"
    for cell in types:
        yield f"### {_escape_markdown(cell.name)}"
        yield _comment(cell)
        fence = "`" * (3 + _source_text(cell).count("`"))  # no comment inside can close it
        yield f"{fence}soma\n{_source_text(cell)}\n{fence}"


def _properties(slot: n.Slot) -> str:
    return ", ".join(f"`{_source_text(prop)}`" for prop in slot.all_properties)


def _handler(program: Program, cell: n.Cell, handler: n.Handler) -> Iterator[str]:
    yield f"### {_escape_markdown(handler.name)}"
    who = f" [{', '.join(handler.annotations)}]" if handler.annotations else ""
    yield f"```soma\non {signature_text(handler)}{who}\n```"
    yield _comment(handler)
    yield "\n".join(
        f"- {_escape_markdown(effect)}" for effect in describe_effects(program, cell, handler)
    )


def _escape_markdown(text: str) -> str:
    return _MARKUP.sub(r"\\\1", text)
