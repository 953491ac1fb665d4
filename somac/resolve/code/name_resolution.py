"""Resolution of the names and calls in a program.

Results apply to a node within its body, as the same text can mean something else elsewhere. They
are computed on demand and cached.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from somart.core.base.lazy_dataclass import Frozen
from somart.core.values.scalars import SPELLINGS

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import (
    BACKFILL_SLOT,
    BUILTINS,
    HIGHER_ORDER,
    IN_TESTS,
    RUN_OPERATIONS,
    SETTING,
    Builtin,
    builtin_named,
    further_form,
)
from ...frontend.expansion.builtin_names import yields_to_handlers
from ...frontend.program import Program, VariantInfo, per_program, sections, slots_of, tracked
from .bodies import Body, all_bodies, handler_bodies
from .call_syntax import calls, literal_string
from .scopes import ScopeResolver, Scopes, Var

_VALUES = n.Int | n.Float | n.Str | n.Bool | n.Duration | n.Percent | n.Unit | n.ListLit | n.Binary
_TYPES = frozenset({"Int", "Float", "String", "Bool", "Bytes", "List", "Map"})


class LocalCall(Frozen):
    """A call of a variable, which may hold a lambda."""

    var: Var


class VariantCall(Frozen):
    """The construction of a variant with a payload."""

    info: VariantInfo


class BuiltinCall(Frozen):
    """A call of a builtin."""

    builtin: Builtin


@dataclass(eq=False, repr=False)
class HandlerCall:
    """A call of a handler. A wrong argument count does not affect resolution; the call fails."""

    body: Body


class UnresolvedCall(Frozen):
    """A call of an undefined name, which fails."""

    name: str


Target = LocalCall | VariantCall | BuiltinCall | HandlerCall | UnresolvedCall
FoundSlot = tuple[n.Cell, n.Slot]


@per_program
def resolve(program: Program) -> Resolution:
    """Return the program's `Resolution`."""
    return Resolution(program)


class Resolution:
    """The name resolution of one program."""

    def __init__(self, program: Program) -> None:
        self.program, self.analyses = program, program.analyses
        self._bodies = [*all_bodies(cell) for cell in program.all_cells]
        self._handlers = {(id(body.cell), body.name): body for body in self._bodies if body.handler}
        self._slots = {id(cell): slots_of(cell) for cell in program.all_cells}
        self._parents = {
            id(child): cell
            for cell in program.all_cells
            for interior in sections(cell, n.Interior)
            for child in interior.cells
        }
        self._machine_owners = [c for c in program.live for _ in sections(c, n.Machine)]

    def bodies(self) -> Iterator[Body]:
        """Return every body of every cell, including interior and test cells."""
        return iter(self._bodies)

    # --- Bodies -----------------------------------------------------------------------------------

    @tracked
    def scopes(self, body: Body) -> Scopes:
        """Return the scopes and variables of a body."""
        resolver = ScopeResolver(_BodyEnvironment(self, body))
        return resolver.resolve(body.params, self.written(body.root))

    @tracked
    def nodes(self, body: Body) -> tuple[n.Node, ...]:
        """Return the body's nodes, parents first, except in interpolations that stay literal."""
        scopes = self.scopes(body)
        return tuple(walk(body.root, scopes.runs if scopes.uninterpolated else None))

    def written(self, root: n.Node) -> tuple[n.Node, ...]:
        """Return all nodes of a tree, parents first."""
        return tuple(walk(root))

    # --- Names ------------------------------------------------------------------------------------

    def is_variable(self, body: Body, node: n.Node) -> bool:
        """Return whether a name or assignment refers to a variable, or to a slot as a Map."""
        if self.scopes(body).var(node) is not None:
            return True
        return isinstance(node, n.Name) and self.bare_slot(body, node.name) is not None

    def has_value(self, body: Body, name: str) -> bool:
        """Return whether a non-variable name has a value. Cells and handlers have none, and slots
        have one only in guards.
        """
        return name in self.program.variants or self.bare_slot(body, name) is not None

    def bare_slot(self, body: Body, name: str) -> FoundSlot | None:
        """Return the slot that a bare name reads as a Map, which only guards allow."""
        return self.find_slot(body.cell, name) if body.kind == "guard" else None

    def slot(self, body: Body, target: n.Node) -> FoundSlot | None:
        """Return the slot that the name before a dot refers to, unless a variable shadows it."""
        if not isinstance(target, n.Name) or self.scopes(body).var(target) is not None:
            return None
        return self.find_slot(body.cell, target.name)

    def find_slot(self, cell: n.Cell, name: str) -> FoundSlot | None:
        """Look up a slot in the cell itself, then in the nearest other cell."""
        own = self._slots[id(cell)].get(name)
        if own is not None:
            return cell, own
        found = self.program.slots_for(cell, name)
        return found[0] if found else None

    def state(self, body: Body, target: n.Node) -> str | None:
        """Return a transition's target state if it is a string literal or a unit variant."""
        if not isinstance(target, n.Name):
            return literal_string(target)
        info = self.program.variants.get(target.name)
        if info is None or info.decl.shape != "unit" or self.scopes(body).var(target) is not None:
            return None
        return info.decl.name

    def target_states(self, body: Body) -> Iterator[tuple[str, n.Node, bool]]:
        """Yield (state, call, defined) for each transition in the body that names its target.

        A capitalized name counts as a state even if no variant declares it; `defined` is then
        False.
        """
        for node in calls(self.nodes(body)):
            if node.name == "transition" and len(node.args) >= 2:
                state = self.state(body, node.args[1])
                if state is not None:
                    yield state, node, True
                elif self.is_undeclared_state(body, node.args[1]):
                    yield getattr(node.args[1], "name", ""), node, False

    def is_undeclared_state(self, body: Body, target: n.Node) -> bool:
        """Return whether `target` looks like a unit variant but no `cell type` declares it."""
        if not isinstance(target, n.Name) or not target.name[:1].isupper():
            return False
        return target.name not in self.program.variants and not self.is_variable(body, target)

    # --- Calls ------------------------------------------------------------------------------------

    def call(self, body: Body, call: n.Call) -> Target:
        """Resolve a call."""
        return self._targets(body).get(id(call)) or self._target(body, call)

    @tracked
    def _targets(self, body: Body) -> dict[int, Target]:
        return {id(call): self._target(body, call) for call in calls(self.nodes(body))}

    def _target(self, body: Body, call: n.Call) -> Target:
        var = self.scopes(body).var(call)
        return LocalCall(var) if var is not None else self.function(body, call)

    def builtin(self, body: Body, node: n.Node) -> Builtin | None:
        """Return the builtin that `node` calls, or None if it is no call of one."""
        target = self.call(body, node) if isinstance(node, n.Call) else None
        return target.builtin if isinstance(target, BuiltinCall) else None

    def callee(self, body: Body, node: n.Node) -> Body | None:
        """Return the handler that `node` calls, or None if it is no call of one."""
        target = self.call(body, node) if isinstance(node, n.Call) else None
        return target.body if isinstance(target, HandlerCall) else None

    def function(self, body: Body, call: n.Call) -> Target:
        """Resolve a call, ignoring variables, which never shadow a function.

        A piped call cannot be a variant or a builtin that takes no piped value, so the lookup
        continues among the handlers.
        """
        name, args = call.name, call.args
        if call.is_builtin:
            return BuiltinCall(BUILTINS[name])
        info = self.program.variants.get(name)
        if info is not None and info.decl.shape == "tuple" and not call.piped:
            return VariantCall(info)
        handler, source = self.handler(body.cell, name), body.root.span.source
        if handler and source in self.program.migration_files:
            # The handlers of the program may change, and a migration must not.
            handler = handler if handler.root.span.source is source else None
        imports = self.program.imports
        if handler and name in BUILTINS and source in imports.libraries:
            # A library must not lose a builtin to the program that uses it.
            handler = handler if imports.sees(source, handler.root.span.source) else None
        builtin = self._builtin(name, args, handler)
        if builtin is not None and (builtin.pipe or not call.piped):
            return BuiltinCall(builtin)
        builtin = IN_TESTS.get(name) if handler is None and body.kind == "test" else None
        if builtin is not None and len(args) >= builtin.min_args:
            return BuiltinCall(builtin)
        return HandlerCall(handler) if handler is not None else UnresolvedCall(name)

    def handler(self, cell: n.Cell, name: str) -> Body | None:
        """Look up a handler in `cell`, then in the nearest top-level cell.

        A qualified name, such as "Users.find", is looked up only in the cell that it names.
        """
        if "." in name:
            qualifier, _, name = name.partition(".")
            named = self.program.qualifiers.get(qualifier)
            return None if named is None else self.own_handler(named, name)
        own = self.own_handler(cell, name)
        if own is not None:
            return own
        found = self.program.handlers_for(cell, name)
        return self._handlers[id(found[0][0]), name] if found else None

    def own_handler(self, cell: n.Cell, name: str) -> Body | None:
        """Look up a handler in `cell` only."""
        return self._handlers.get((id(cell), name))

    def _builtin(self, name: str, args: Sequence[n.Node], handler: Body | None) -> Builtin | None:
        """Return the builtin that a call resolves to, if any.

        The name is left to handlers if there are too few arguments, or if the builtin needs a
        lambda and gets none. Late and rare builtins leave their names to handlers.
        """
        if form := further_form(name, len(args)):
            return form
        if name == SETTING.name:
            ref = args[1].type if len(args) == 2 and isinstance(args[1], n.Str) else None
            is_plain = ref and ref.name in _TYPES - {"Bytes"} and not ref.optional
            return replace(SETTING, returns=ref.name) if ref and is_plain else SETTING
        if name == BACKFILL_SLOT.name:
            return BACKFILL_SLOT
        if name in RUN_OPERATIONS:
            return RUN_OPERATIONS[name]
        builtin = builtin_named(name)
        if builtin is None or len(args) < builtin.min_args:
            return None
        if builtin.lambda_only and not any(isinstance(arg, n.Lambda) for arg in args):
            return None if len(args) < 2 or handler else builtin
        yields = not builtin.lambda_only and yields_to_handlers(self.program, builtin)
        return None if yields and handler else builtin

    def runs_code(self, body: Body, call: n.Call) -> bool:
        """Return whether a call may run program code other than its own inline lambdas."""
        target, name = self.call(body, call), call.name
        if isinstance(target, BuiltinCall):
            return name == "delegate" or (name in HIGHER_ORDER and may_hold_lambda(call.args))
        return isinstance(target, HandlerCall | LocalCall)

    def update(self, body: Body, node: n.Assign) -> tuple[str, tuple[n.Expr, ...]] | None:
        """Match the update statements `x = push(x, a…)` and `x = { ...x, k: v }`.

        Return the function and its other arguments, or None for any other assignment. `append`
        exists only in such statements, and only if no handler has that name.
        """
        if node.op != "=" or not isinstance(node.value, n.Call):
            return None
        name, args, piped = node.value.name, node.value.args, node.value.piped
        if len(args) < 2 or not (isinstance(args[0], n.Name) and args[0].name == node.name):
            return None
        if name == "append" and (piped or self.handler(body.cell, name) is not None):
            return None
        if name in ("push", "append") or (isinstance(node.value, n.Update) and len(args) == 3):
            return name, args[1:]
        return None

    # --- Other cells ------------------------------------------------------------------------------

    def machine_cell(self, cell: n.Cell, name: str | None = None) -> n.Cell | None:
        """Return the cell that `transition` acts on: `cell`, or the owner of the only machine.

        A test has no machine of its own, so it may give the `name` of one in any cell.
        """
        if sections(cell, n.Machine):
            return cell
        owners = self._machine_owners
        if cell.kind == "test" and name:
            cells = self.program.live
            owners = [c for c in cells for m in sections(c, n.Machine) if m.name == name]
        elif cell.kind == "test" and self.program.workflows:
            owners = [*{id(owner): owner for owner in owners}.values()]
        return owners[0] if len(owners) == 1 else None

    def named_machine(self, cell: n.Cell, args: Sequence[n.Node]) -> n.Machine | None:
        """Return the machine that a call such as `get_status(id, "name")` names, if any."""
        name = literal_string(args[1]) if len(args) == 2 else None
        owner = self.machine_cell(cell, name)
        if owner is None:
            return None
        return next((one for one in sections(owner, n.Machine) if one.name == name), None)

    def peers(self, cell: n.Cell) -> tuple[n.Cell, ...]:
        """Return the cells in the signal scope of `cell`: its interior block or the top level."""
        parent = self._parents.get(id(cell))
        if parent is None:
            return tuple(c for c in self.program.cells if c.kind != "test")
        return tuple(*interior.cells for interior in sections(parent, n.Interior))

    def receivers(self, cell: n.Cell, signal: str) -> list[Body]:
        """Return the handlers that an `emit` in `cell` runs, in order. Its own are excluded."""
        others = (other for other in self.peers(cell) if other is not cell)
        return [b for c in others if (b := self._handlers.get((id(c), signal))) is not None]

    def delegates(self, cell: n.Cell, args: Sequence[n.Node]) -> list[Body]:
        """Return the handlers that `delegate(cell, handler, …)` may call.

        There is at most one if both names are literals. A computed name matches all candidates. The
        cell's interior is searched first, then its peers, then the top level.
        """
        if len(args) < 2:
            return []
        owner, name = literal_string(args[0]), literal_string(args[1])
        interior = [*inner.cells for inner in sections(cell, n.Interior)]
        top = (c for c in self.program.cells if c.kind != "test")
        near = {id(c): c for c in (*interior, *self.peers(cell), *top)}
        found = [
            body
            for other in near.values()
            if owner in (None, other.name)
            for body in handler_bodies(other)
            if name in (None, body.name)
        ]
        return found if owner is None or name is None else found[:1]


def may_hold_lambda(args: Sequence[n.Node]) -> bool:
    """Return whether the last argument may be a lambda that was created elsewhere."""
    return len(args) > 1 and isinstance(args[-1], n.Name | n.Call | n.Field | n.Method)


class _BodyEnvironment(Frozen):
    """Lookup of the names in a body that are not variables."""

    resolution: Resolution
    body: Body

    def resolves_name(self, name: str, before_dot: bool) -> bool:
        if before_dot and self.resolution.find_slot(self.body.cell, name) is not None:
            return True
        return self.resolution.has_value(self.body, name)

    def resolves_call(self, call: n.Call) -> bool:
        target = self.resolution.function(self.body, call)
        return not isinstance(target, UnresolvedCall)

    def calls_variable(self, call: n.Call) -> bool:
        target = self.resolution.function(self.body, call)
        # `let last = last(xs)` does not shadow `last(ys)`.
        if _is_late(target) and not call.is_builtin:
            if call.args == (n.Name(call.name),):  # `date(date)` converts the variable
                return False
            nodes = self.resolution.written(self.body.root)
            return may_hold_function(self.resolution.program, self.body, nodes, call.name)
        return isinstance(target, UnresolvedCall)


def _is_late(target: Target) -> bool:
    return isinstance(target, BuiltinCall) and target.builtin.late


def may_hold_function(program: Program, body: Body, nodes: Sequence[n.Node], name: str) -> bool:
    """Return whether a variable called `name` may hold a function anywhere in the body."""
    params = () if body.handler is None else body.handler.params
    if any(param.name == name and not _is_data(program, param.type.name) for param in params):
        return True
    return any(_binds_function(node, name) for node in nodes)


def _is_data(program: Program, type_name: str) -> bool:
    return any(type_name in names for names in (_TYPES, SPELLINGS, program.records, program.sums))


def _binds_function(node: n.Node, name: str) -> bool:
    if isinstance(node, n.Let | n.Assign):
        return node.name == name and not _is_value(node.value, name)
    if isinstance(node, n.Lambda):
        return node.param == name
    return isinstance(node, n.For | n.Binding) and node.name == name


def _is_value(value: n.Expr, name: str) -> bool:
    """Return whether an expression never evaluates to a function.

    A program that predates the builtin `name` could not call it, so `let name = name(…)` stores the
    builtin's result.
    """
    if isinstance(value, n.Call) and not value.bare:
        builtin = BUILTINS.get(value.name)
        return builtin is not None and (value.name == name or builtin.result is not None)
    return isinstance(value, _VALUES)
