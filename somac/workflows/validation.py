"""The rules that a workflow must follow before it can be lowered."""

from collections.abc import Iterable, Iterator

from somart.core.model import workflow_spec as w

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.spelling import nearest
from ..frontend.catalogue.annotations import Target, annotation_fix, annotations_of
from ..frontend.program import Program, sections
from ..frontend.syntax.printer import params_text
from ..resolve.code.name_resolution import Resolution
from .control_flow import head_of, leaves, own_returns, steps_in, stored_name
from .layout import Layout

Problems = Iterator[tuple[str, n.Node, str]]
"""Messages, each with its node and a fix."""

_TIME_LIMITS = ("timeout", "in", "at")


def stray_parts(cell: n.Cell, is_top_level: bool) -> Problems:
    """Yield the parts of workflows that are where no workflow can be."""
    names = {flow.name: flow for flow in sections(cell, n.Workflow)}
    for section in cell.sections:
        if isinstance(section, n.Workflow):
            if not is_top_level:
                yield "a workflow belongs in a top-level cell", section, "move it there"
            continue
        for node in walk(section, lambda inner: not isinstance(inner, (n.Interior, n.Undo))):
            if isinstance(node, (n.Step, n.Undo)):
                fix = "declare `workflow name(id: String) { … }`, and call that"
                yield f"`{head_of(node).text}` is outside a workflow", node, fix
            elif isinstance(node, n.RunConversion) and node.workflow not in names:
                fix = "correct the name, or delete the migration once it has run everywhere"
                yield f"cell '{cell.name}' has no workflow '{node.workflow}'", node, fix
            elif isinstance(node, n.StateConversion) and node.machine in names:
                states = {*move for move in node.moves}
                if any(step.name in states for step in steps_in(names[node.machine])):
                    fix = f"write `convert workflow {node.machine}`"
                    yield "`convert state` would move runs without their jobs", node, fix


def problems_of(resolution: Resolution, cell: n.Cell, flow: n.Workflow) -> Problems:
    """Yield what is wrong with a workflow. Each problem may cause later ones."""
    yield from _header(resolution.program, cell, flow)
    states = {w.NEW, w.DONE, w.FAILED}
    for step in steps_in(flow):
        if states & {step.name, stored_name(step)}:
            yield f"the workflow already has a state '{step.name}'", step, "rename the step"
        states |= {step.name, stored_name(step)}
        yield from _call(resolution, cell, step) if step.kind in (w.CALL, w.ALL) else _wait(step)
    for result in (node for node in own_returns(flow) if node.value != n.Unit()):
        fix = "store the value in a slot, or name the outcome with `end name`"
        yield "a workflow has no result", result, fix
    for node in walk(flow):
        match node:
            case n.End(state) if state in states - {w.DONE, w.FAILED}:
                yield f"a run cannot end in '{state}'", node, "choose a name that no step has"
            case n.Assign(name) if name == flow.params[0].name:
                yield "the id of a run cannot change", node, "use another variable"
            case n.Each():
                yield "a workflow cannot use `each`", node, "write `step s: all f(x) for x in xs`"
            case n.Step(name) | n.Workflow(name) if "__" in name or name.endswith("_"):
                yield f"'{name}' has a double or trailing underscore", node, "rename it"
            case n.Block(code):
                dead = next((code[at + 1 :] for at, line in enumerate(code) if leaves(line)), ())
                for step in steps_in(n.Block(dead)):
                    yield f"step '{step.name}' is never reached", step, "remove it"


def _header(program: Program, cell: n.Cell, flow: n.Workflow) -> Problems:
    first = flow.params[0].type if flow.params else None
    if first is None or first.optional or first.name not in ("String", "Int", "UUID"):
        fix = "declare a String, an Int or a UUID first"
        yield "the first parameter of a workflow is the id of its run", flow, fix
    if program.requests(flow):
        yield "a workflow outlives its request", flow, "pass what it needs, such as `req.user`"
    if not steps_in(flow):
        yield f"workflow '{flow.name}' has no step", flow, "add a step, or write `on`"
    if flow.was and "." in flow.was.name:
        yield "a workflow cannot move to another cell", flow.was, "keep it until its runs end"
    for prop in flow.properties:
        if prop.name not in annotations_of(Target.WORKFLOW):
            fix = annotation_fix(prop.name, Target.WORKFLOW)
            yield f"a workflow has no property '{prop.name}'", prop, fix
        if prop.name == "keep" and [*map(type, prop.args)] != [n.Duration]:
            yield "`keep` takes a duration", prop, "write `keep(30d)`"
        if prop.name == "accepts" and [*map(type, prop.args)] != [n.Str]:
            yield "`accepts` takes a digest in quotes", prop, "copy it from `soma migrate --check`"
    for entry in (*scale.entries for scale in sections(cell, n.Scale)):
        if entry.key == "consistency" and entry.value != "strong":
            message = f"with `consistency: {entry.value}`, two nodes could both continue a run"
            yield message, flow, "move the workflow to a `strong` cell"


def _call(resolution: Resolution, cell: n.Cell, step: n.Step) -> Problems:
    call = step.value
    body = resolution.handler(cell, call.name) if isinstance(call, n.Call) else None
    callee = body.handler if body else None
    if not isinstance(call, n.Call) or callee is None:
        near = nearest(getattr(call, "name", ""), resolution.program.handlers)
        fix = f"write `{near}`" if near else "put the work in `on name(…) [outside]`, and call that"
        yield f"step '{step.name}' must call a handler", call, fix
    elif isinstance(callee, n.Workflow):
        fix = f'start it without `step`, and wait `until get_status(id, "{callee.name}") == …`'
        yield "a step cannot wait for another workflow", call, fix
    elif not callee.takes(len(call.args)):
        fix = f"the parameters are ({params_text(callee.params)})"
        yield f"wrong number of arguments for '{call.name}'", call, fix
    for option in (option for option in step.options if option.word == "unique"):
        yield "with `unique`, a run could be left without a job", option, "write `by` to take turns"


def _wait(step: n.Step) -> Problems:
    for at, option in enumerate(step.options):
        if at or step.kind == w.SLEEP or option.word not in _TIME_LIMITS:
            fix = "write `until … [timeout 3d]`, `until … [at time]` or `sleep 3d`"
            yield f"`{step.kind}` cannot take the option `{option.word}` here", option, fix
    if step.otherwise and not step.options:
        yield "this `else` never runs", step.otherwise, "give an `until` a `[timeout 3d]`"
    if step.error:
        yield "a timeout has no error", step.error, "write `else { … }`"


def migration_problems(layout: Layout, ends: Iterable[str]) -> Problems:
    """Yield the moves of runs that name no step of the workflow."""
    points = layout.outline.points.values()
    loops = (node for node in walk(layout.flow) if isinstance(node, n.For | n.While))
    repeated = {stored_name(step) for loop in loops for step in steps_in(loop)}
    for conversion in layout.conversions:
        for at, move in enumerate(conversion.moves):
            unknown = {*move.skipped} - {point.name for point in points}
            for name in sorted(unknown | ({move.target} - {*layout.steps, *ends})):
                fix = "correct the name, or delete the migration once it has run everywhere"
                yield f"workflow '{layout.flow.name}' has no step '{name}'", move, fix
            for name in sorted(repeated.intersection(move.skipped)):
                yield f"step '{name}' cannot be skipped in a loop", move, "continue after it"
            if any(move.source == earlier.source for earlier in conversion.moves[:at]):
                yield f"the runs at '{move.source}' are moved twice", move, "remove one line"
