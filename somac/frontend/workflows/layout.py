"""The stored form of a workflow: its slots, and the position, variables and jobs of each step."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256

from somart.core.model import workflow_spec as w
from somart.core.model.workflow_spec import StepSpec, generated_name

from .. import nodes as n
from ..ast_walk import walk
from ..printer import expr_text, type_text
from ..program import python_of, sections
from .outline import (
    MISPLACED,
    UNSTORABLE,
    Boundary,
    Code,
    InvalidWorkflow,
    Outline,
    Point,
    Variables,
    free_names,
    head_of,
    stored_name,
)
from .template import Template
from .variable_types import ANY, BOOL, INT, MAP, Declarations, optional


class StepLayout:
    """A step, with the `variables` that a run stores while it is there."""

    def __init__(self, layout: Layout, point: Point, node: n.Step) -> None:
        self.point, self.node = point, node
        outline = layout.outline
        is_call = node.kind in (w.CALL, w.ALL)
        self.callee = layout.declarations.handler(getattr(node.value, "name", "") * is_call)
        self.is_outside = bool(self.callee and "outside" in self.callee[1].annotations)
        # A failed compensation has nowhere to go, so its job waits for an operator.
        self.may_fail = is_call and (node.otherwise is not None or not point.context.in_undo)
        condition = node.value if node.kind == w.UNTIL else n.Unit()
        waiting = n.Step("", "", condition, node.result, otherwise=n.Block(point.otherwise))
        self.variables = outline.variables(point, (waiting, *point.rest))
        before = tuple(sorted(point.context.passed))
        undos = tuple(undo.name + "?" * undo.context.is_conditional for undo in point.undos)
        past = (
            before,
            undos,
            point.context.in_undo,
            self.may_fail,
            self._form(),
            expr_text(condition),
        )
        digest = sha256(ascii(past).encode()).hexdigest()[:8]
        is_target = any(move.target == node.name for move in layout.moves)
        roles = [*self._roles(), *["enter"] * is_target]
        self.roles = {role: f"v{digest}" + f"_{role}" * (role != "call") for role in roles}
        scope = {**point.carried, **point.context.scope}
        own = (free_names([node]) & scope.keys()) - {layout.id}
        inputs = tuple(sorted(own | self.variables.keys()))
        self.spec = StepSpec(
            node.name,
            node.kind,
            node.span.line,
            f"{point.name} {digest} {self._form()}",
            before,
            undos,
            {name: type_text(declared) for name, declared in self.variables.items()},
            inputs,
            {role: layout.name(name, node.name) for role, name in self.roles.items()},
            _queue(*self.callee) if self.callee else "",
            point.context.in_undo,
            point.context.branch,
            tuple(name for name in inputs if scope[name] != optional(scope[name])),
        )

    def _form(self) -> str:
        """Describe its jobs, which cannot be used for a step of another form."""
        node = self.node
        if self.callee is None:
            return "+".join((node.kind, *self._roles()))
        passed = self.callee[1].params[: len(getattr(node.value, "args", ()))]
        keeps_parts = node.kind == w.ALL and node.result is not None
        count = sum(not param.type.optional for param in passed)
        return f"{node.kind}+{count}" + "+outside" * self.is_outside + "+results" * keeps_parts

    def _roles(self) -> Iterator[str]:
        if self.callee:
            yield from ("call", "done", *["failed"] * self.may_fail)
            yield from ["join"] * (self.node.kind == w.ALL)
        elif self.node.options or self.node.kind == w.SLEEP:
            yield "timeout"

    def job_options(self) -> Iterator[n.Option]:
        """Yield the options of its job, which has the limits and timeout of the called handler."""
        node, span = self.node, self.point.span
        if node.kind == w.SLEEP:
            yield n.Option("at" if node.is_deadline else "in", node.value, span=span)
        for option in node.options:
            is_delay = node.kind == w.UNTIL and option.word == "timeout"
            yield n.Option("in", option.value, span=option.span) if is_delay else option
        words, queue = {option.word for option in node.options}, self.spec.callee
        if words & {"at_once", "rate"} and "by" not in words:
            yield n.Option("by", n.Str(queue, (queue,), span=span), span=span)
        python = python_of(self.callee[1]) if self.callee else None
        if python and python.timeout and "timeout" not in words:
            yield n.Option("timeout", n.Duration(python.timeout, span=span), span=span)


def _queue(cell: n.Cell, handler: n.Handler) -> str:
    has_moved = handler.was and "." in handler.was.name
    own = f"{stored_name(cell)}.{stored_name(handler)}"
    return handler.was.name if handler.was and has_moved else own


class Layout:
    """A workflow with its `steps`, and the `fields` of a run's row. Raises InvalidWorkflow."""

    def __init__(self, declarations: Declarations, flow: n.Workflow) -> None:
        self.declarations, self.flow = declarations, flow
        self.template = Template(flow.name)
        self.outline = Outline(declarations, flow, self.template)
        self.span = head_of(flow)
        self.id = flow.params[0].name
        self.id_type = flow.params[0].type.name
        self.properties = {prop.name: prop for prop in flow.properties}
        self.adopts = "adopts" in self.properties
        self.runs, self.pending, self.parts = map(self.name, ("runs", "pending", "parts"))
        self.record = f"Run_{stored_name(declarations.cell)}_{stored_name(flow)}"
        self.conversions = [
            step
            for migration in sections(declarations.cell, n.Migration)
            for step in migration.steps
            if isinstance(step, n.RunConversion) and step.workflow == flow.name
        ]
        self.moves = [move for step in self.conversions for move in step.moves]
        self.skipped = {name for move in self.moves for name in move.skipped}
        self._check_placement(self.outline.code)
        self.steps = {
            point.node.name: StepLayout(self, point, point.node)
            for point in self.outline.points.values()
            if isinstance(point.node, n.Step)
        }
        self.fields: Variables = {}
        self.store({w.ABORTING: BOOL, w.PART_COUNT: INT, w.SKIPPED: MAP}, flow)
        for step in self.steps.values():
            self.store(step.variables, step.node)

    def _check_placement(self, code: Code) -> None:
        for node in walk(n.Block(code)):
            if isinstance(node, Boundary) and node.span not in self.outline.points:
                message = f"`{head_of(node).text}` cannot be inside an expression or a lambda"
                fix = "move it into the workflow's own `if`, `match`, `for` or `while` statement"
                raise InvalidWorkflow(MISPLACED, message, node, fix)

    def name(self, role: str, step: str = "") -> str:
        return generated_name(self.flow.name, role, step)

    def was(self, role: str, step: n.Step | None = None) -> list[str]:
        """Return the `was` of a generated name, if its workflow or step has a former name."""
        stored = generated_name(stored_name(self.flow), role, stored_name(step) if step else "")
        return [f"was {stored}"] if self.flow.was or (step and step.was) else []

    def store(self, variables: Variables, node: n.Node) -> None:
        """Give the row of a run a field for each variable."""
        for name, declared in variables.items():
            field = optional(declared) or ANY
            if self.fields.setdefault(name, field) != field:
                types = f"{type_text(self.fields[name]).rstrip('?')} and {type_text(declared)}"
                message = f"two stored variables are named '{name}', with the types {types}"
                raise InvalidWorkflow(UNSTORABLE, message, node, "rename one of them")

    @property
    def status(self) -> str:
        """The expression for a run's state. Tools know the first machine by the short form."""
        cell = self.declarations.cell
        is_first = not sections(cell, n.Machine) and sections(cell, n.Workflow)[0] is self.flow
        return f"get_status({self.id}" + (")" if is_first else f', "{self.flow.name}")')

    @property
    def row(self) -> str:
        """The expression for a run's row."""
        return f"{self.runs}.get({self.id})"
