"""What the names and calls of a program mean (core §3.6, §3.8; builtins §1.3, with the mends).

Answers are about nodes as they stand in a body: the same text can mean something else elsewhere.
They are worked out when somebody asks, and kept.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.builtins import BUILTINS, HIGHER_ORDER, NATIVE, NATIVE_SHARED, Builtin
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program, VariantInfo, sections, slots_of
from .bodies import Body, all_bodies, handler_bodies
from .call_syntax import calls, is_piped, literal_string
from .callable_variables import may_hold_function
from .scopes import ScopeResolver, Scopes, Var


class LocalCall(Frozen):
    """A variable is called, which may hold a lambda."""

    var: Var


class VariantCall(Frozen):
    """A variant with a payload is made."""

    info: VariantInfo


class BuiltinCall(Frozen):
    """A builtin, which may be one that is left out (`supported`)."""

    builtin: Builtin


@dataclass(eq=False, repr=False)
class HandlerCall:
    """A handler, whatever the number of arguments: a wrong one is an error of the call."""

    body: Body


class UnresolvedCall(Frozen):
    """Nothing has this name: the call fails."""

    name: str


Target = LocalCall | VariantCall | BuiltinCall | HandlerCall | UnresolvedCall
FoundSlot = tuple[n.Cell, n.Slot]


def resolve(program: Program) -> Resolution:
    """The answers about a program. Whoever asks first has them made; they stay with the program."""
    found = program.answers.get(Resolution)
    if not isinstance(found, Resolution):
        found = program.answers[Resolution] = Resolution(program)
    return found


class Resolution:
    """Answers questions about one program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self._handlers = {
            (id(cell), body.name): body
            for cell in program.all_cells
            for body in handler_bodies(cell)
        }
        self._slots = {id(cell): slots_of(cell) for cell in program.all_cells}
        self._parents = {
            id(child): cell
            for cell in program.all_cells
            for interior in sections(cell, n.Interior)
            for child in interior.cells
        }
        self._scopes: dict[int, Scopes] = {}
        self._written: dict[int, tuple[n.Node, ...]] = {}
        self._running: dict[int, tuple[n.Node, ...]] = {}

    def bodies(self) -> Iterator[Body]:
        """Every body of every cell, those of interiors and test cells included."""
        for cell in self.program.all_cells:
            yield from all_bodies(cell)

    # --- one body --------------------------------------------------------------------------------

    def scopes(self, body: Body) -> Scopes:
        """The variables of a body."""
        found = self._scopes.get(id(body.root))
        if found is None:
            resolver = ScopeResolver(_BodyEnvironment(self, body), body.native)
            nodes = self.written(body.root)
            found = self._scopes[id(body.root)] = resolver.resolve(body.params, nodes)
        return found

    def nodes(self, body: Body) -> tuple[n.Node, ...]:
        """The nodes of a body that can run, parents first: none of a hole that stays text."""
        scopes = self.scopes(body)
        if not scopes.literal_holes:
            return self.written(body.root)
        found = self._running.get(id(body.root))
        if found is None:
            found = self._running[id(body.root)] = tuple(walk(body.root, scopes.runs))
        return found

    def written(self, root: n.Node) -> tuple[n.Node, ...]:
        """All nodes of a tree, parents first. The same tree is walked once."""
        found = self._written.get(id(root))
        if found is None:
            found = self._written[id(root)] = tuple(walk(root))
        return found

    # --- names -----------------------------------------------------------------------------------

    def is_variable(self, body: Body, node: n.Node) -> bool:
        """Whether a name or an assignment is about a variable, or about the Map of a slot."""
        if self.scopes(body).var(node) is not None:
            return True
        return isinstance(node, n.Name) and self.bare_slot(body, node.name) is not None

    def has_value(self, body: Body, name: str) -> bool:
        """Whether a name that is no variable has a value in a body. Cells, handlers and slots are
        no values."""
        return name in self.program.variants or self.bare_slot(body, name) is not None

    def bare_slot(self, body: Body, name: str) -> FoundSlot | None:
        """The slot whose Map a name without a dot is: only guards have such names (§2.3)."""
        return self.find_slot(body.cell, name) if body.kind == "guard" else None

    def slot(self, body: Body, target: n.Node) -> FoundSlot | None:
        """The slot that stands before a dot, unless a variable hides it (mend 3)."""
        if not isinstance(target, n.Name) or self.scopes(body).var(target) is not None:
            return None
        return self.find_slot(body.cell, target.name)

    def find_slot(self, cell: n.Cell, name: str) -> FoundSlot | None:
        """The slot of a name: the cell's own, then those of live cells in source order."""
        own = self._slots[id(cell)].get(name)
        if own is not None:
            return cell, own
        found = self.program.slots.get(name)
        return found[0] if found else None

    def state(self, body: Body, target: n.Node) -> str | None:
        """The state that the target of a transition is for certain: a text or a unit variant."""
        if not isinstance(target, n.Name):
            return literal_string(target)
        info = self.program.variants.get(target.name)
        if info is None or info.decl.shape != "unit" or self.scopes(body).var(target) is not None:
            return None
        return info.decl.name

    def target_states(self, body: Body) -> Iterator[tuple[str, n.Node, bool]]:
        """The states that a body's transitions name, with the calls, and whether the name has a
        value: a capitalised one is meant to be a state even where no variant declares it."""
        for name, args, node in calls(self.nodes(body)):
            if name == "transition" and len(args) >= 2:
                state = self.state(body, args[1])
                if state is not None:
                    yield state, node, True
                elif self.is_undeclared_state(body, args[1]):
                    yield getattr(args[1], "name", ""), node, False

    def is_undeclared_state(self, body: Body, target: n.Node) -> bool:
        """Whether a target is written like a unit variant that no `cell type` declares."""
        if not isinstance(target, n.Name) or not target.name[:1].isupper():
            return False
        return target.name not in self.program.variants and not self.is_variable(body, target)

    # --- calls -----------------------------------------------------------------------------------

    def call(self, body: Body, node: n.Node, name: str, args: Sequence[n.Node]) -> Target:
        """What a call means. `node` carries the name; `args` begin with the piped value, if any."""
        var = self.scopes(body).var(node)
        return LocalCall(var) if var is not None else self.function(body, node, name, args)

    def function(self, body: Body, node: n.Node, name: str, args: Sequence[n.Node]) -> Target:
        """The same without regard to variables, which never hide a function.

        After a pipe there are no variants, and none of the builtins that take no piped value: the
        search goes on among the handlers.
        """
        piped = is_piped(node, args)
        info = self.program.variants.get(name)
        if info is not None and info.decl.shape == "tuple" and not piped:
            return VariantCall(info)
        builtin = self._native(name) if body.native else self._builtin(body.cell, name, args)
        if builtin is not None and (builtin.pipe or not piped):
            return BuiltinCall(builtin)
        handler = self.handler(body.cell, name)
        return HandlerCall(handler) if handler is not None else UnresolvedCall(name)

    def calls_handler(self, body: Body, node: n.Node) -> bool:
        """Whether a node is a call that reaches a handler, and not the builtin of its name."""
        if not isinstance(node, n.Call):
            return False
        return isinstance(self.call(body, node, node.name, node.args), HandlerCall)

    def handler(self, cell: n.Cell, name: str) -> Body | None:
        """The handler that a call from a cell reaches: its own, then top-level cells' in order."""
        own = self.own_handler(cell, name)
        if own is not None:
            return own
        found = self.program.handlers.get(name)
        return self._handlers[id(found[0][0]), name] if found else None

    def own_handler(self, cell: n.Cell, name: str) -> Body | None:
        """The handler of that name in a cell itself."""
        return self._handlers.get((id(cell), name))

    def _builtin(self, cell: n.Cell, name: str, args: Sequence[n.Node]) -> Builtin | None:
        """The builtin that a call means, if it is one.

        Too few arguments, or none of them a lambda where the builtin is one only with it, leave the
        name to handlers (builtins §1.3). Left-out builtins and late ones hide no handler.
        """
        found = BUILTINS.get(name)
        if found is None or len(args) < found.min_args:
            return None
        if found.lambda_only and not any(isinstance(arg, n.Lambda) for arg in args):
            return None if len(args) < 2 or self.handler(cell, name) else found
        plain = found.supported and not found.late
        return found if plain or not self.handler(cell, name) else None

    def _native(self, name: str) -> Builtin | None:
        """The builtin of `[native]` handlers."""
        return NATIVE.get(name) or (BUILTINS.get(name) if name in NATIVE_SHARED else None)

    def runs_code(self, body: Body, node: n.Node, name: str, args: Sequence[n.Node]) -> bool:
        """Whether a call may run code of the program, apart from lambdas written in the call."""
        target = self.call(body, node, name, args)
        if isinstance(target, BuiltinCall):
            return name == "delegate" or (name in HIGHER_ORDER and may_hold_lambda(args))
        return isinstance(target, HandlerCall | LocalCall)

    def update(self, body: Body, node: n.Assign) -> tuple[str, tuple[n.Expr, ...]] | None:
        """The function and its other arguments in `x = push(x, a…)` and `x = x |> with(k, v)`,
        statements of their own kind (builtins §1.6); None for any other assignment.

        `append` exists only in such statements, and where no handler has its name.
        """
        found = next(calls((node.value,)), None)
        if node.op != "=" or body.native or found is None:
            return None
        name, args, _ = found
        piped = isinstance(node.value, n.Pipe)
        if len(args) < 2 or not (isinstance(args[0], n.Name) and args[0].name == node.name):
            return None
        if name == "append" and (piped or self.handler(body.cell, name) is not None):
            return None
        one = len(args) == 3 or (len(args) > 3 and piped)  # a piped `with` drops further pairs
        if name in ("push", "list", "append") or (name == "with" and one):
            return name, args[1:]
        return None

    # --- other cells -----------------------------------------------------------------------------

    def machine_cell(self, cell: n.Cell) -> n.Cell | None:
        """Whose machines `transition` acts on: own, else the only machine of the program (§2.3)."""
        if sections(cell, n.Machine):
            return cell
        owners = [c for c in self.program.live for _ in sections(c, n.Machine)]
        return owners[0] if len(owners) == 1 else None

    def peers(self, cell: n.Cell) -> tuple[n.Cell, ...]:
        """The cells among which the signals of a cell go round: its interior, or the top level."""
        parent = self._parents.get(id(cell))
        if parent is None:
            return tuple(c for c in self.program.cells if c.kind != "test")
        return tuple(c for interior in sections(parent, n.Interior) for c in interior.cells)

    def receivers(self, cell: n.Cell, signal: str) -> list[Body]:
        """The handlers that an `emit` from a cell runs, in order: never one of its own."""
        others = (other for other in self.peers(cell) if other is not cell)
        return [b for c in others if (b := self._handlers.get((id(c), signal))) is not None]

    def delegates(self, cell: n.Cell, args: Sequence[n.Node]) -> list[Body]:
        """The handlers that `delegate(cell, handler, …)` may mean: one when both names are literal,
        none when there is none, and all that fit when a name is computed.

        A cell's interior is searched before its peers, and these before the top level.
        """
        if len(args) < 2:
            return []
        owner, name = literal_string(args[0]), literal_string(args[1])
        interior = [c for inner in sections(cell, n.Interior) for c in inner.cells]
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
    """Whether the last argument may be a lambda that was made elsewhere."""
    return len(args) > 1 and isinstance(args[-1], n.Name | n.Call | n.Field | n.Method)


class _BodyEnvironment(Frozen):
    """What the names of a body mean that are no variables."""

    resolution: Resolution
    body: Body

    def resolves_name(self, name: str, before_dot: bool) -> bool:
        if before_dot and self.resolution.find_slot(self.body.cell, name) is not None:
            return True
        return self.resolution.has_value(self.body, name)

    def resolves_call(self, node: n.Node, name: str, args: tuple[n.Expr, ...]) -> bool:
        target = self.resolution.function(self.body, node, name, args)
        return not (isinstance(target, UnresolvedCall) or _is_late(target))

    def calls_variable(self, node: n.Node, name: str, args: tuple[n.Expr, ...]) -> bool:
        target = self.resolution.function(self.body, node, name, args)
        if _is_late(target):  # `let last = last(xs)` leaves `last(ys)` what it was
            return may_hold_function(self.body, self.resolution.written(self.body.root), name)
        return isinstance(target, UnresolvedCall)


def _is_late(target: Target) -> bool:
    return isinstance(target, BuiltinCall) and target.builtin.late
