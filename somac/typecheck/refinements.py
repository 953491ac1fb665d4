"""What is known of a value beyond its type, from the operations that have made it in one body.

    let i = 0               an Int that is not negative, so `i % 10` is Python's `%`
    let label = "#{i}"      a String that is no markup, so it is Python's `str`
    let row = { id: i }     a Map that is built here, so it is a `dict` with the written keys
    let rows = [row]        a List whose items are all refined

These facts are no part of a `Type`, because they must change no diagnostic and no conversion.
"""

from collections import defaultdict
from collections.abc import Mapping

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import HIGHER_ORDER, Builtin, Items, has_trait, items_of
from ..resolve.code.bodies import Body
from ..resolve.code.name_resolution import BuiltinCall
from ..resolve.code.scopes import Var
from .program_types import ProgramTypes

type _Source = n.Node | Var


class Refinements:
    """Decides which expressions of a body have refined values.

    Nothing is assumed of a parameter, a slot or the result of a handler, which a test may replace.
    """

    def __init__(self, types: ProgramTypes, body: Body) -> None:
        self._types = types
        self._body = body
        self._resolution = types.signatures.graph.resolution
        self._scopes = self._resolution.scopes(body)
        self._decided: dict[int, bool] = {}
        sources = self._sources()
        # Each local variable is taken to be refined, as `i = i + 1` needs, until that is disproved.
        self._refined = {var for var in sources if var.origin != "param"}
        while self._remove_disproved(sources):
            pass

    def holds(self, node: n.Node) -> bool:
        """Return whether an expression's value is refined, or a variable's after an assignment."""
        if id(node) not in self._decided:
            is_converted = self._types.conversion(node) is not None
            self._decided[id(node)] = not is_converted and self._by_rule(node)
        return self._decided[id(node)]

    def _remove_disproved(self, sources: Mapping[Var, list[_Source]]) -> bool:
        """Remove the variables that may get an unrefined value. Return whether there were any."""
        count = len(self._refined)
        for var, values in sources.items():
            if var in self._refined and not all(map(self._is_refined, values)):
                self._refined.remove(var)
                self._decided.clear()
        return len(self._refined) < count

    def _is_refined(self, source: _Source) -> bool:
        return source in self._refined if isinstance(source, Var) else self.holds(source)

    def _sources(self) -> dict[Var, list[_Source]]:
        """Return what each variable gets its values or items from.

        A node that has no rule, such as a pattern, stands for an unknown value.
        """
        sources = defaultdict[Var, list[_Source]](list)
        applied_to: dict[int, list[n.Expr]] = {}
        for node in self._resolution.nodes(self._body):
            var = self._scopes.var(node)
            match node:
                case n.Call(name, (items, *_, function)) if name in HIGHER_ORDER:
                    if self._builtin(node) and self._types.of(items).kind == "List":
                        # `reduce` passes a new Map, with the accumulator and the item.
                        applied_to[id(function)] = [] if name == "reduce" else [items]
                case n.Let() if var is not None:
                    sources[var].append(node.value)
                case n.For() if var is not None:
                    sources[var].append(node.iterable)
                case n.Lambda() if var is not None:
                    sources[var] += applied_to.get(id(node), [node])
                    for outer, copy in self._scopes.functions[id(node)].copies.items():
                        sources[copy].append(outer)
                case _ if var is not None and not isinstance(node, n.Name | n.Call):
                    sources[var].append(node)
        return sources

    def _by_rule(self, node: n.Node) -> bool:
        match node:
            case n.Int(value) | n.Duration(milliseconds=value):
                return value >= 0
            case n.Str() | n.Try():
                return True
            case n.ListLit(items):
                return all(map(self.holds, items))
            case n.Name() | n.Assign(op="%="):
                return self._scopes.var(node) in self._refined
            case n.Assign(op="=") | n.ExprStmt():
                return self.holds(node.value)
            case n.Assign(op="+=" | "*=") if not self._types.time_function(node):
                return self._scopes.var(node) in self._refined and self.holds(node.value)
            case n.Binary(op="%"):  # a remainder has the sign of the dividend
                return self.holds(node.left)
            case n.Binary(op="+" | "*") if not self._types.time_function(node):
                return self.holds(node.left) and self.holds(node.right)
            case n.If(_, then, otherwise) if otherwise is not None:
                return self.holds(then) and self.holds(otherwise)
            case n.Block((*_, n.ExprStmt() | n.If() as last)):
                return self.holds(last)
            case n.Call() if (builtin := self._builtin(node)) is not None:
                return self._call_holds(node, builtin)
        return False

    def _builtin(self, node: n.Call) -> Builtin | None:
        target = self._resolution.call(self._body, node)
        return target.builtin if isinstance(target, BuiltinCall) else None

    def _call_holds(self, node: n.Call, builtin: Builtin) -> bool:
        name, args = builtin.name, node.args
        if builtin.result in ("String", "Map") or has_trait(name, "natural"):
            return True
        match self._types.of(node).kind, name, args:
            case "Int", "abs", _:
                return True
            case ("Int", "min" | "max", (_, _, *_)) | ("List", "push", _):
                return all(map(self.holds, args))
            case "List", "map", (_, n.Lambda(body=body)) if not isinstance(body, n.Block):
                return self.holds(body)  # which a `return` in a block would bypass
            case "List", _, (first, *_):
                is_from_first = name == "range" or items_of(name, len(args)) is Items.SOME
                return is_from_first and self.holds(first)
        return False
