"""The stored form of a workflow: its slots, and the position, variables and jobs of each step."""

from collections.abc import Iterable, Iterator, Mapping

from somart.core.model import workflow_spec as w
from somart.core.model.workflow_spec import StepSpec, generated_name

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import python_of, sections, slots_of
from ..frontend.syntax.printer import type_text
from ..resolve.access.policies import BYPASS, ROWS, is_protected
from ..resolve.code.name_resolution import Resolution
from . import syntax as s
from .control_flow import Boundary, Code, free_names, head_of, is_cleanup, stored_name
from .errors import MISPLACED, UNSTORABLE, InvalidWorkflow
from .fingerprints import Fingerprints, digest
from .outline import Outline, Point, Variables
from .stored_variables import StoredVariables


class StepLayout:
    """A step, with the `variables` that a run stores while it is there."""

    def __init__(self, layout: Layout, point: Point, node: n.Step) -> None:
        self.point, self.node = point, node
        outline = layout.outline
        is_call = node.kind in (w.CALL, w.ALL)
        self.callee = layout.handler(getattr(node.value, "name", "")) if is_call else None
        self.is_outside = bool(self.callee and "outside" in self.callee[1].annotations)
        # A failed compensation has nowhere to go, so its job waits for an operator.
        self.may_fail = is_call and (node.otherwise is not None or not point.context.in_undo)
        condition = node.value if node.kind == w.UNTIL else n.Unit()
        waiting = n.Step("", "", condition, node.result, otherwise=n.Block(point.otherwise))
        self.is_cleanup = is_cleanup(node, point.rest, layout.flow)
        self.variables = outline.variables(point, (waiting, *point.rest))
        spec = self._with_fingerprints(layout, self._unplaced_spec(layout))
        past = spec.before, spec.behind, spec.conditions
        undos = spec.undo_contents, spec.undo_code, spec.in_undo
        call = spec.callee, spec.arguments, self.may_fail, self._form()
        stored = spec.variables, spec.origins, spec.shapes, spec.keeps_parts, spec.result
        version = digest(w.RUN_FORMAT, past, undos, call, stored)
        roles = [*self._roles()]
        if any(move.target == node.name for move in layout.moves):
            roles.append("enter")
        self.roles = {x: f"v{version}" if x == "call" else f"v{version}_{x}" for x in roles}
        self.spec = spec._replace(
            position=f"{point.name} {version} {self._form()}",
            handlers={role: layout.name(name, node.name) for role, name in self.roles.items()},
        )

    def _unplaced_spec(self, layout: Layout) -> StepSpec:
        """Describe the step without its position and handlers, which depend on the rest."""
        point, node = self.point, self.node
        own = (free_names([node]) & point.scope.keys()) - {layout.id}
        inputs = tuple(sorted(own | self.variables.keys()))
        types = {name: layout.stored.type_at(point.scope[name], node) for name in inputs}
        return StepSpec(
            node.name,
            node.kind,
            node.span.line,
            "",
            tuple(sorted(point.context.passed)),
            tuple(f"{x.name}?" if x.context.is_conditional else x.name for x in point.undos),
            {name: type_text(declared) for name, declared in self.variables.items()},
            inputs,
            {},
            _queue(*self.callee) if self.callee else "",
            point.context.in_undo,
            point.context.branch,
            tuple(name for name in inputs if types[name] != s.optional(types[name])),
        )

    def _with_fingerprints(self, layout: Layout, spec: StepSpec) -> StepSpec:
        """Add what only a deploy needs."""
        point, node, code = self.point, self.node, layout.fingerprints
        undos = dict(zip(spec.undos, point.undos, strict=True))
        uses = {name: {undo.flag, *free_names([undo.node])} for name, undo in undos.items()}
        carried = (name for name in self.variables if name not in point.context.scope)
        shapes = {name: layout.stored.shape_at(point.scope[name], node) for name in self.variables}
        return spec._replace(
            arguments=code.arguments(node, self.callee[1].params if self.callee else ()),
            behind=code.behind(point),
            ahead=code.ahead(point),
            trailing=code.trailing(point),
            undo_contents={name: code.contents(undo) for name, undo in undos.items()},
            undo_code={name: code.undo_code(undo) for name, undo in undos.items()},
            carried={name: tuple(x for x in undos if name in uses[x]) for name in carried},
            origins={name: code.origin(name, point) for name in spec.inputs},
            shapes={name: shape for name, shape in shapes.items() if shape},
            keeps_parts=node.kind == w.ALL and node.error is not None,
            result=self._stored_result(layout),
            conditions=code.conditions(point),
        )

    def _stored_result(self, layout: Layout) -> str:
        is_stored = self.node.kind == w.ALL and self.node.result is not None
        return type_text(layout.stored.result_type(self.node)) if is_stored else ""

    @property
    def is_position(self) -> n.Expr:
        """The condition that the row in `_run` is at this step."""
        return s.equal(s.field("_run", w.POSITION), s.text(self.spec.position))

    def _form(self) -> str:
        """Describe its jobs, which cannot be used for a step of another form."""
        node = self.node
        if self.callee is None:
            return "+".join((node.kind, *self._roles()))
        passed = self.callee[1].params[: len(getattr(node.value, "args", ()))]
        words = [node.kind, str(sum(not param.type.optional for param in passed))]
        if self.is_outside:
            words.append("outside")
        if node.kind == w.ALL and node.result is not None:
            words.append("results")
        return "+".join(words)

    def _roles(self) -> Iterator[str]:
        if self.callee:
            yield from ("call", "done")
            if self.may_fail:
                yield "failed"
            if self.node.kind == w.ALL:
                yield "join"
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

    def __init__(
        self, resolution: Resolution, cell: n.Cell, flow: n.Workflow, stored: StoredVariables
    ) -> None:
        self.resolution, self.cell, self.flow, self.stored = resolution, cell, flow, stored
        self.placer = s.Placer()
        self.outline = Outline(flow, stored, self.placer)
        self.span = head_of(flow)
        self.id = flow.params[0].name
        self.id_type = n.TypeRef(flow.params[0].type.name)
        has_policies = any(sections(x, n.Policy) for x in resolution.program.all_cells)
        self.as_system = (BYPASS,) if has_policies else ()
        self.properties = {prop.name: prop for prop in flow.properties}
        self.rights = self.as_system if BYPASS in self.properties else ()
        rows = self.properties.get(ROWS)
        self.rows = str(getattr(rows.args[0], "value", "")) if rows and rows.args else ""
        is_kept = not self.rights and self.rows in slots_of(cell) and is_protected(cell, self.rows)
        self.kept = self.rows if is_kept else ""
        self.adopts = "adopts" in self.properties
        self.runs, self.pending, self.parts = map(self.name, ("runs", "pending", "parts"))
        self.record = f"Run_{stored_name(cell)}_{stored_name(flow)}"
        self.conversions = [
            step
            for migration in sections(cell, n.Migration)
            for step in migration.steps
            if isinstance(step, n.RunConversion) and step.workflow == flow.name
        ]
        self.moves = [*step.moves for step in self.conversions]
        self.skipped = {*move.skipped for move in self.moves}
        self._check_placement(self.outline.code)
        self.fingerprints = Fingerprints(flow, self._stored_callee)
        self.steps = self._steps()
        if mixed := _mixed_names(step.variables for step in self.steps.values()):
            stored.untyped |= mixed
            self.steps = self._steps()
        self.fields: Variables = {}
        self.store({w.ABORTING: s.BOOL, w.PART_COUNT: s.INT, w.SKIPPED: s.MAP}, flow)
        for step in self.steps.values():
            self.store(step.variables, step.node)

    def _steps(self) -> dict[str, StepLayout]:
        return {
            point.node.name: StepLayout(self, point, point.node)
            for point in self.outline.points.values()
            if isinstance(point.node, n.Step)
        }

    def _check_placement(self, code: Code) -> None:
        for node in walk(n.Block(code)):
            if isinstance(node, Boundary) and node.span not in self.outline.points:
                message = f"`{head_of(node).text}` cannot be inside an expression or a lambda"
                fix = "move it into the workflow's own `if`, `match`, `for` or `while` statement"
                raise InvalidWorkflow(MISPLACED, message, node, fix)

    def handler(self, name: str) -> tuple[n.Cell, n.Handler] | None:
        body = self.resolution.handler(self.cell, name)
        return (body.cell, body.handler) if body and body.handler else None

    def params_of(self, name: str) -> tuple[n.Param, ...]:
        """Return the parameters of a handler, or none for the name of a builtin."""
        callee = self.handler(name)
        return callee[1].params if callee else ()

    @property
    def accepts_edit(self) -> bool:
        """Whether its `accepts` names the calls and `undo` blocks as they are."""
        accepts = self.properties.get("accepts")
        named = getattr(accepts.args[0], "value", "") if accepts else ""
        return named == w.digest_of_calls(step.spec for step in self.steps.values())

    @property
    def equivalents(self) -> tuple[tuple[str, str], ...]:
        """See `WorkflowSpec`."""
        records = self.resolution.program.records.values()
        former = {x.name: x.was.name for record in records for x in record.fields if x.was}
        return self.fingerprints.equivalents(self.params_of, former, self.outline.points.values())

    def _stored_callee(self, name: str) -> str:
        callee = self.handler(name)
        return _queue(*callee) if callee else ""

    def name(self, role: str, step: str = "") -> str:
        return generated_name(self.flow.name, role, step)

    def was(self, role: str, step: n.Step | None = None) -> n.Was | None:
        """Return the `was` of a generated name, if its workflow or step has a former name."""
        stored = generated_name(stored_name(self.flow), role, stored_name(step) if step else "")
        return n.Was(stored) if self.flow.was or (step and step.was) else None

    def store(self, variables: Variables, node: n.Node) -> None:
        """Give the row of a run a field for each variable."""
        for name, declared in variables.items():
            field = s.optional(declared)
            if self.fields.setdefault(name, field) != field:
                types = f"{type_text(self.fields[name]).rstrip('?')} and {type_text(declared)}"
                message = f"two stored variables are named '{name}', with the types {types}"
                raise InvalidWorkflow(UNSTORABLE, message, node, "rename one of them")

    def operation(self, name: str, *args: s.Operand) -> n.Call:
        """Return one of the `RUN_OPERATIONS` on the run."""
        return s.call(f"run {name}", self.id, *args, machine=self.flow.name)

    @property
    def status(self) -> n.Call:
        """The state of a run, even if its user has lost the right to see it."""
        return s.call(self.name("status"), self.id) if self.kept else self.visible_status

    @property
    def visible_status(self) -> n.Call:
        """The state of a run. Tools know the first machine by the short form."""
        cell = self.cell
        if not sections(cell, n.Machine) and sections(cell, n.Workflow)[0] is self.flow:
            return s.call("get_status", self.id)
        return s.call("get_status", self.id, s.text(self.flow.name))

    @property
    def has_row(self) -> n.Expr:
        return s.method(self.runs, "has", self.id)

    @property
    def read_row(self) -> n.Stmt:
        """The statement that puts the row of a run into `_run`."""
        return s.let("_run", s.method(self.runs, "get", self.id))

    def write_row(self, fields: Mapping[str, s.Operand]) -> n.Stmt:
        return s.do(s.method(self.runs, "set", self.id, s.record(self.record, fields)))


def _mixed_names(steps: Iterable[Variables]) -> set[str]:
    """Return the names that have different types at different steps."""
    first: Variables = {}
    typed = ((name, s.optional(kind)) for variables in steps for name, kind in variables.items())
    return {name for name, kind in typed if first.setdefault(name, kind) != kind}
