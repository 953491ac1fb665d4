"""Decides the type under which a run stores each variable, from the types of the checker.

    let quote = { at, cents }       stored as Map
    let total = first(xs) ?? 0      stored as Int
    let share = cents / 3           stored as Any, because it may be an Int or a Float

A stored type selects the codec, and is what a deploy compares. It never changes a value, and the
code after a step has the checker's types whatever is stored.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, rewrite, walk
from ..frontend.source import Span
from ..resolve.code.bodies import Body
from ..resolve.code.scopes import Var
from ..typecheck import ProgramTypes
from ..typecheck import model as t
from ..typecheck.conversions import action_for
from ..typecheck.rules.suspensions import Suspension, has_lambda
from .control_flow import free_names, head_of
from .errors import MISPLACED, UNSTORABLE, InvalidWorkflow
from .shapes import shape_of
from .syntax import ANY, LIST, MAP, item_of, list_of, optional, plain

_KEEP_ITEM_TYPE = (
    *("filter", "sort", "sort_by", "reverse", "shuffle"),
    *("distinct", "take", "drop", "slice"),
)
"""The builtins whose result is stored like their argument. Released runs depend on this list."""


class Variable(NamedTuple):
    """One declaration of a variable, with the `stored` form of the value of type `kind`.

    The variables that lowering adds have no `var`. A run may lack one if it is from another branch.
    """

    name: str
    node: n.Node
    stored: n.TypeRef
    kind: t.Type
    var: Var | None = None
    may_lack: bool = False


class StoredVariables:
    """The variables of a workflow, whose sequential reading is `body`."""

    def __init__(self, types: ProgramTypes, body: Body) -> None:
        self._types, self._body, self._declarations = types, body, types.declarations
        self._resolution = types.signatures.graph.resolution
        self._scopes = self._resolution.scopes(body)
        self._declared: dict[tuple[Span, str], Variable] = {}
        self._items: dict[Span, Variable] = {}
        self._forms: dict[Var | None, n.TypeRef] = {}
        self.untyped: set[str] = set()
        """The names that have several types, although a run has one field for each name."""
        assert body.handler is not None
        variables = (var for var in self._scopes.function.variables if var.origin == "param")
        for param, var in zip(body.handler.params, variables, strict=True):
            kind = self._declarations.type(param.type)
            self._declare(Variable(param.name, param, plain(param.type), kind, var))
        self._failure_reads: dict[Var | None, dict[Span, n.Node]] = {}
        nodes = [*walk(body.root)]
        self._assignments = [node for node in nodes if isinstance(node, n.Assign)]
        for node in nodes:
            self._note_failure_read(node)
            if not isinstance(node, n.Assign | n.Lambda):
                for name in bound_names(node):
                    self._declare(
                        Variable(name, node, *self._initial(node), self._scopes.var(node))
                    )
        self._at = {x.span: types.facts.variables.get(id(x), {}) for x in nodes if _suspends(x)}

    def declared_by(self, node: n.Node, name: str) -> Variable:
        """Return the variable that a node of the workflow declares."""
        return self._declared[node.span, name]

    def assignments(self, variable: Variable) -> set[Span]:
        """Return the statements that assign to a variable."""
        own = (x for x in self._assignments if self._scopes.var(x) is variable.var)
        return {statement.span for statement in own}

    def items_of(self, loop: n.For, name: str) -> Variable:
        """Return a variable for the items that a loop with steps has yet to visit."""
        items = self._items[loop.span]
        if items.kind.kind not in ("List", "Union") and not items.kind.dynamic:
            message = f"a loop with steps takes a List, got {self._written(items.kind).name}"
            raise InvalidWorkflow(MISPLACED, message, loop, "loop over `.keys` or `range(…)`")
        return items._replace(name=name)

    def check_storable(self, variable: Variable, boundary: n.Node, code: Sequence[n.Node]) -> None:
        """Raise InvalidWorkflow if `code` after a step or `undo` needs more than stored data."""
        head = head_of(boundary)
        subject = f"'{variable.name}'" if variable.var else "the list of this loop"
        subject += f" outlives `{head.text}` in line {head.line}"
        if has_lambda(self._kind_at(variable, boundary)):
            fix = "a run stores only data: define the lambda after that line, or write a handler"
            raise InvalidWorkflow(UNSTORABLE, f"{subject}, but holds a lambda", variable.node, fix)
        if isinstance(boundary, n.Step) and (read := self._failure_read(variable, code)):
            message = f"{subject}, but `{read.span.text}` needs a failure that is not stored"
            fix = "a run keeps `value` and `error`: use `?`, `status` and `reason` before that line"
            raise InvalidWorkflow(UNSTORABLE, message, variable.node, fix)

    def type_at(self, variable: Variable, boundary: n.Node | None = None) -> n.TypeRef:
        """Return the stored type of a variable at a step or `undo`, or where it is declared."""
        if variable.name in self.untyped:
            return ANY
        known = self._at[boundary.span].get(variable.var) if boundary and variable.var else None
        kind = self._kind_at(variable, boundary)
        is_optional = variable.stored.optional or _may_be_absent(kind)
        if known and not _is_reassigned(variable) and not _may_be_absent(known):
            is_optional = False  # it has been tested
        stored = self._first_to_hold(kind, variable.stored)
        return optional(stored, is_optional or variable.may_lack)

    def checked_type(self, variable: Variable, boundary: n.Node) -> n.TypeRef | None:
        """Return what a loaded value is validated as, if that says more than its stored type."""
        kind = self._kind_at(variable, boundary)
        exact = optional(self._written(kind))
        says_more = exact not in (ANY, optional(self.type_at(variable, boundary)))
        return exact if says_more and self._holds(exact, kind) else None

    def shape_at(self, variable: Variable, step: n.Step) -> dict[str, str]:
        """Return the types of the parts of a variable, if its stored type leaves them open."""
        stored, kind = self.type_at(variable, step), self._kind_at(variable, step)
        return shape_of(self._declarations, stored, kind)

    def result_type(self, step: n.Step) -> n.TypeRef:
        """Return the type under which the jobs of a step pass on its result."""
        if step.type:
            return plain(step.type)
        result = self._result_of(step.value)
        return list_of(result) if step.items else result

    def _note_failure_read(self, node: n.Node) -> None:
        """Find the uses of a `try` result that only its own transaction can answer."""
        match node:
            case n.Field(outcome) if self._types.field_access(node) == "failure":
                pass
            case n.Propagate(outcome) if self._types.of(outcome).is_outcome:
                pass
            case _:
                return
        while isinstance(outcome, n.Field | n.Method):
            outcome = outcome.target
        if var := self._scopes.var(outcome):
            self._failure_reads.setdefault(var, {})[outcome.span] = node

    def _failure_read(self, variable: Variable, code: Sequence[n.Node]) -> n.Node | None:
        """Return such a use of a variable, unless `code` has declared it again by then."""

        def only(kept: Span, node: n.Node) -> n.Node:
            return n.Unit() if isinstance(node, n.Name) and node.span != kept else node

        for span, read in self._failure_reads.get(variable.var, {}).items():
            if any(variable.name in free_names([rewrite(x, partial(only, span))]) for x in code):
                return read
        return None

    def _kind_at(self, variable: Variable, boundary: n.Node | None) -> t.Type:
        if boundary is None or variable.var is None or not _is_reassigned(variable):
            return variable.kind
        return self._at[boundary.span].get(variable.var, variable.kind)

    # --- types that hold a value ---

    def _first_to_hold(self, kind: t.Type, preferred: n.TypeRef) -> n.TypeRef:
        wanted = self._declarations.type(optional(preferred))
        # The rows of such a type have a form of their own, which `Any` would misread.
        if self._is_translated(preferred) and not self._declarations.misfit(kind, wanted):
            return preferred
        return next(x for x in (preferred, self._written(kind), ANY) if self._holds(x, kind))

    def _holds(self, stored: n.TypeRef, kind: t.Type) -> bool:
        """Return whether every value of type `kind` passes the codec of `stored` unchanged."""
        declarations = self._declarations
        wanted = declarations.type(optional(stored))
        return not (declarations.misfit(kind, wanted) or action_for(declarations, kind, wanted))

    def _is_translated(self, stored: n.TypeRef) -> bool:
        """Return whether a type involves a former name or a default."""
        cells = {x.name: x for x in self._declarations.program.all_cells if x.kind == "type"}
        pending: list[n.Node] = [stored]
        while pending:
            for node in walk(pending.pop()):
                if isinstance(node, n.Was) or (isinstance(node, n.Param) and node.default):
                    return True
                if isinstance(node, n.TypeRef) and node.name in cells:
                    pending.append(cells.pop(node.name))
        return False

    def _written(self, kind: t.Type) -> n.TypeRef:
        """Return the closest type that a declaration could have."""
        present = kind.present
        if present.inexact:
            return ANY
        if kind.ref and str(self._declarations.type(kind.ref).present) == str(present):
            written = plain(kind.ref)
        elif present.kind == "List":
            written = list_of(self._written(present.element))
        elif present.kind == "Map" and (item := self._written(present.element)) != ANY:
            written = n.TypeRef(MAP.name, (self._written(present.key or t.STRING), item))
        elif all(option.kind in ("Map", "Shape") for option in present.options):
            written = MAP
        elif present.kind in ("Record", "Variant") or present.format:
            written = n.TypeRef(present.name)
        else:
            written = n.TypeRef(present.kind) if present.kind in t.SCALARS else ANY
        return optional(written, bool(kind.absence))

    # --- the stored form of a declaration ---

    def _declare(self, variable: Variable) -> None:
        self._declared[variable.node.span, variable.name] = variable
        self._forms[variable.var] = variable.stored

    def _initial(self, node: n.Node) -> tuple[n.TypeRef, t.Type]:
        """Return the stored form and the type of the value that a declaration gives a variable."""
        match node:
            case n.Let(_, _, n.TypeRef() as declared):
                return plain(declared), self._declarations.type(declared)
            case n.Let(_, value):
                return self._form(value), self._types.of(value)
            case n.For(name, iterable):
                items, kind = self._form(iterable), self._types.of(iterable)
                self._items[node.span] = Variable(name, node, items, kind)
                return item_of(items), kind.element
        return self._written(self._types.of(node)), self._types.of(node)

    def _result_of(self, call: n.Node) -> n.TypeRef:
        callee = self._resolution.handler(self._body.cell, getattr(call, "name", ""))
        handler = callee.handler if callee else None
        if handler is None or handler.returns is None or handler.type_params:
            return ANY
        return plain(handler.returns)

    def _form(self, node: n.Node) -> n.TypeRef:
        """Return the checker's type of a value, without what released versions did not store.

        Records are stored under their former names only where the stored type names them. A type
        that said more, such as the items of `push(xs, x)`, would misread the runs in flight.
        """
        exact = self._written(self._types.of(node))
        return optional(self._vaguer_form(node) or exact, exact.optional)

    def _vaguer_form(self, node: n.Node) -> n.TypeRef | None:
        match node:
            case Suspension():
                result = self._result_of(node.call) if node.call else ANY
                return list_of(result) if node.is_fan_out else result
            case n.Name() if var := self._scopes.var(node):
                return self._forms.get(var)
            case n.Field(target, name) | n.Method(target, name) if name not in ("len", "has"):
                is_slot = self._resolution.slot(self._body, target) is not None
                is_untyped = not is_slot and optional(self._form(target), False) in (ANY, LIST, MAP)
                return ANY if is_untyped else None
            case n.Call():
                return self._builtin_form(node)
            case n.Binary("??", value) | n.Block((n.ExprStmt(value),)):
                return self._form(value)
            case n.Match(subject, (n.Arm((n.Binding(),)),), sugar=True):  # `x ?? fail(…)`
                return self._form(subject)
            case n.Binary("+", left, right) if self._types.of(node).kind == "List":
                return self._common_form((left, right)) or LIST
            case n.If(_, then, n.Node() as otherwise):
                return self._common_form((then, otherwise))
            case n.ListLit(items):
                return list_of(self._common_form(items) or ANY)
        return None

    def _common_form(self, nodes: Iterable[n.Node]) -> n.TypeRef | None:
        forms = set(map(self._form, nodes))
        return forms.pop() if len(forms) == 1 else None

    def _builtin_form(self, node: n.Call) -> n.TypeRef | None:
        builtin = self._resolution.builtin(self._body, node)
        match node.name, node.args:
            case _ if builtin is None or node.name == "range":
                return None
            case "map", (items, n.Lambda() as function):
                self._forms[self._scopes.var(function)] = item_of(self._form(items))
                return list_of(self._form(function.body))
            case name, (items, *_) if name in _KEEP_ITEM_TYPE:
                return self._form(items)
            case n.MAP_MERGE, _:
                return MAP
        return {"List": LIST, "Map": MAP}.get(builtin.returns) if builtin else None


def _suspends(node: n.Node) -> bool:
    return isinstance(node, Suspension | n.Undo)


def _is_reassigned(variable: Variable) -> bool:
    return variable.var is not None and variable.var.writes > 1


def _may_be_absent(kind: t.Type) -> bool:
    return bool(kind.absence) or kind.kind == "Unit" or kind.dynamic
