"""What the planner needs to know about code: what it calls, and whether it only reads."""

from collections.abc import Iterator
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.catalogue.slot_operations import OPERATIONS
from ..frontend.declarations.backfills import WRITES, slot_operation
from ..frontend.declarations.tenant_slots import tenant_path
from ..frontend.program import Program, per_program, tracked
from ..frontend.syntax.printer import expr_text
from ..resolve.access.policies import bypasses, restricting
from ..resolve.access.rights import rights_of
from ..resolve.access.tenant_scopes import changes_scope
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import written_entries
from ..resolve.code.effects import Operation, effects_of
from ..resolve.code.name_resolution import BuiltinCall, FoundSlot, HandlerCall, Target
from ..resolve.code.scopes import Var
from ..resolve.stored.backfills import backfills_of
from ..typecheck import infer
lazy from ..resolve.stored.constant_values import default_literal

Args = tuple[n.Expr, ...]


class Source(NamedTuple):
    """A read of the "values", "keys" or "list" of a slot.

    It `is_counted` if it stands for `slot.len`, which under a read policy is a query.
    """

    slot: FoundSlot
    part: str
    is_counted: bool = False


def text_of(node: n.Node) -> str:
    """Return an expression on one line."""
    text: str | None = node.cached_text
    if text is None:
        text = " ".join(expr_text(node).split()) if isinstance(node, n.Expr) else "…"
        object.__setattr__(node, "cached_text", text)
    return text


@per_program
def code_of(program: Program) -> Code:
    return Code(program)


@per_program
def _summaries_so_far(_program: Program) -> dict[int, Effect]:
    """A lambda may call the handler that has it, which then gets an unfinished summary."""
    return {}


class Code:
    """The analyses of one program, and questions that combine them."""

    def __init__(self, program: Program) -> None:
        self.program, self.analyses = program, program.analyses
        self.effects = effects_of(program)
        self.graph, self.resolution = self.effects.graph, self.effects.resolution
        self.types = infer(program)

    def source(self, body: Body, node: n.Node) -> Source | None:
        """Return the slot whose rows `node` lists, if it does."""
        match slot_operation(node):
            case name, ("keys" | "values") as part:
                used = backfills_of(self.program).used_in(body, name)
                return None if used is None else Source((used.cell, used.snapshot), part)
        if not isinstance(node, (n.Field, n.Method)) or children(node)[1:]:
            return None
        operation = OPERATIONS.get(node.name)
        if operation is None or (slot := self.resolution.slot(body, node.target)) is None:
            return None
        if operation.name == "len" and self.is_filtered(body, slot[1]):
            has_no_log = slot[1].type.name == "Map"
            return Source(slot, "values", is_counted=True) if has_no_log else None
        return Source(slot, operation.name) if operation.result == "List" else None

    def is_filtered(self, body: Body, slot: n.Slot) -> bool:
        """Return whether policies may hide rows of a slot from a body."""
        if not restricting(self.program, slot):
            return False
        rights = rights_of(self.program)
        return rights.is_restricted(body) or (rights.is_confined(body) and bool(tenant_path(slot)))

    def default(self, param: n.Param) -> n.Expr | None:
        """Return a literal for the value of an omitted argument, or None if it has none."""
        return default_literal(param, self.program)

    def call(self, body: Body, node: n.Node) -> tuple[Target | None, Args]:
        """Return what a node calls, or None, and the arguments."""
        if isinstance(node, n.Call):
            return self.resolution.call(body, node), node.args
        return None, ()

    def builtin(self, body: Body, node: n.Node) -> tuple[str, Args]:
        """Return the name of the builtin that `node` calls, or "", and its arguments."""
        target, args = self.call(body, node)
        return (target.builtin.name, args) if isinstance(target, BuiltinCall) else ("", ())

    def helper(self, body: Body, node: n.Node) -> tuple[Body | None, Args]:
        """Return the handler that `node` calls, if it can be inlined, and the arguments."""
        target, args = self.call(body, node)
        if not isinstance(target, HandlerCall) or not target.body.takes(len(args)):
            return None, ()
        callee = target.body
        if bypasses(callee) or changes_scope(self.program, body, callee):
            return None, ()  # its reads would run with the rights of its caller
        is_plain = not self.effects.summary(callee) & Effect.COMMIT
        return (callee, args) if is_plain and id(callee.root) not in self.recursive else (None, ())

    @property
    def recursive(self) -> set[int]:
        """The ids of the roots of the bodies that may call themselves."""
        return self.graph.recursive()

    def variable(self, body: Body, node: n.Node) -> Var | None:
        return self.resolution.scopes(body).var(node)

    def definition(self, body: Body, var: Var | None) -> n.Expr | None:
        """Return the value of a variable that is declared with `let` and never assigned."""
        if var is None or var.origin != "let" or var.writes != 1:
            return None
        scopes = self.resolution.scopes(body)
        lets = (one for one in self.resolution.nodes(body) if isinstance(one, n.Let))
        return next((one.value for one in lets if scopes.var(one) is var), None)

    def function(self, body: Body, node: n.Node) -> n.Lambda | None:
        """Return the lambda that `node` is, or that the variable which it names or calls holds."""
        if isinstance(node, n.Lambda):
            return node
        found = self.definition(body, self.resolution.scopes(body).var(node))
        return found if isinstance(found, n.Lambda) else None

    @tracked
    def replaced_fields(self, body: Body) -> set[tuple[str, str]]:
        """Return each record and field that a spread may replace in a call that runs `body`.

        The result of a spread keeps the record's type, but nothing validates its constraints.
        """
        bodies = self.graph.reachable(self.graph.reaching([body]))
        return {*self._spread_fields(one) for one in bodies}

    @tracked
    def _spread_fields(self, body: Body) -> set[tuple[str, str]]:
        return set(self._spreads(body))

    def _spreads(self, body: Body) -> Iterator[tuple[str, str]]:
        for node in self.resolution.nodes(body):
            match node:
                case n.Update(base=base):
                    names = [name or "" for name, _ in written_entries(node)]
                case n.Merge((base, update)):
                    names = list(self.types.declarations.fields(self.types.of(update)) or ())
                case _:
                    continue
            yield from ((x.name, name) for x in self.types.of(base).options for name in names)

    # --- effects ----------------------------------------------------------------------------------

    def effects_at(self, body: Body, node: n.Node) -> Effect:
        """Return the effects of one node and of what it calls, without those of its operands."""
        own = self.effects.at(body, node)
        found = Effect.NONE if own is None else self._resolved(own)
        for edge in self.graph.edges_at(body, node):
            found |= self._summary(edge.callee)
        return found

    def effects_in(self, body: Body, node: n.Node) -> Effect:
        """Return the effects of evaluating `node`."""
        found = Effect.NONE
        for one in walk(node, self.resolution.scopes(body).runs):
            found |= self.effects_at(body, one)
        return found

    def only_reads(self, body: Body, node: n.Node) -> bool:
        """Return whether `node` may be evaluated later, several times or not at all."""
        is_recursive = id(body.root) in self.recursive and self.graph.returns(body, node)
        return self.effects_in(body, node) in Effect.REPEATABLE and not is_recursive

    @tracked
    def _summary(self, body: Body) -> Effect:
        known = _summaries_so_far(self.program)
        if id(body.root) not in known:
            found = known[id(body.root)] = self.effects.summary(body)
            found &= Effect.IMPURE & ~Effect.BACKFILL
            for operation, _ in self.effects.reached(body, Effect.INDIRECT_CALL | Effect.BACKFILL):
                found |= self._resolved(operation)
            known[id(body.root)] = found
        return known[id(body.root)]

    def _resolved(self, operation: Operation) -> Effect:
        """Return the effects of an operation, with those of a known lambda for its call."""
        body, node, effects, _, args, _ = operation
        if effects is Effect.BACKFILL:
            _, method = slot_operation(node) or ("", "")
            return Effect.WRITE_SLOT if method in WRITES else Effect.READ_SLOT
        if effects is not Effect.INDIRECT_CALL:
            return effects
        called = node if self.resolution.scopes(body).var(node) else args[-1]
        function = self.function(body, called)
        return effects if function is None else self.effects_in(body, function)
