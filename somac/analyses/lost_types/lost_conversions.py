"""Decides whether it can change a result that an untyped Decimal or Float stays an Int.

    on _total<T>(rows: List<T>) { sum_by(rows, "price") }               // of no rows: 0, not "0"
    on _total<T>(rows: List<T>) -> Decimal { sum_by(rows, "price") }    // converted anyway

Only the uses that are listed here are harmless. Any other use may show the difference.
"""

from functools import cached_property

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...typecheck import model as t
from ...typecheck.context import BodyContext
from ...typecheck.model import Type
from ...typecheck.rules.operators import ORDERINGS


class NumberUses:
    """Follows the numbers of a body to their uses, with the types that it is compiled with."""

    def __init__(self, context: BodyContext) -> None:
        self._context, self._nodes = context, context.resolution.nodes(context.body)
        self._var = context.scopes.var
        lets = (node for node in self._nodes if isinstance(node, n.Let))
        self._accumulators = {self._var(let) for let in lets if isinstance(let.value, n.Int)}

    @cached_property
    def _parents(self) -> dict[int, n.Node]:
        return {id(child): node for node in self._nodes for child in children(node)}

    def may_be_int(self, node: n.Node) -> bool:
        """Return whether a value may be an Int that the program means as any number, such as 0."""
        match node:
            case n.Call("sum" | "sum_by") | n.Call("reduce", (_, n.Int(), _)):
                return self._context.resolution.builtin(self._context.body, node) is not None
            case n.If() | n.Match():
                return any(isinstance(leaf, n.Int) for leaf, _ in self._context.results(node))
            case n.Name():
                return self._var(node) in self._accumulators
        return isinstance(node, n.Binary) and node.op == "??" and isinstance(node.right, n.Int)

    def need_conversion(self, node: n.Node, number: Type) -> bool:
        """Return whether a result may depend on converting the value of `node` to a `number`."""
        pending, seen = [node], set()
        while pending:
            value = pending.pop()
            # Whatever declares a type converts its value, also a slot or a job.
            is_converted = not t.has_untyped_part(
                self._context.facts.expected.get(id(value), t.ANY)
            )
            if id(value) in seen or is_converted:
                continue
            seen.add(id(value))
            copies = self._copies(value, number)
            if copies is None:
                return True
            pending += copies
        return False

    def _copies(self, value: n.Node, number: Type) -> list[n.Node] | None:
        """Return the nodes that a value becomes, or None if its use shows its type."""
        match user := self._parents.get(id(value)):
            case None | n.Return():
                return [] if self._is_widened_by_callers() else None
            case n.Block((*_, last)):
                return [user] if last is value else []
            case n.If(tested) | n.Match(tested) if tested is not value:
                return [user]
            case n.ExprStmt() | n.Arm() | n.ListLit() | n.Record() | n.Binary("??"):
                return [user]
            case n.MapLit(sugar=True):
                return [user]
            case n.Let() | n.Assign(op="=" | "+=" | "-="):
                names = (node for node in self._nodes if isinstance(node, n.Name))
                return [name for name in names if self._var(name) is self._var(user)]
            case n.Binary(op) if op in (*ORDERINGS, "==", "!="):
                return []
            case n.Binary("+" | "-" | "*" | "/" as op, left, right):
                if self._context.type(right if left is value else left).kind == number.kind:
                    return []  # the operator widens it
                return None if op == "/" else [user]
        return None

    def _is_widened_by_callers(self) -> bool:
        """Return whether the body returns a `T`, to which its callers give the exact type."""
        signatures, root = self._context.signatures, id(self._context.body.root)
        result = signatures.generic_results.get(root, t.ANY)
        return (
            any(x.kind == "Variable" for x in result.options) and root not in signatures.unchecked
        )
