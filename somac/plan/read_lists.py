"""The builtins on symbolic Lists and Maps.

A result may stand for more items than the builtin gives: `take` keeps them all, and `first` is any
of them. The statement then fetches more than the handler reads.
"""

from collections.abc import Callable, Sequence
from functools import reduce

from somart.core.model import read_plan as r

from ..frontend import nodes as n
from ..frontend.catalogue import builtins
from .read_terms import Choice, Function, Items, Listed, Record, Symbol, TermBuilder

_KEEPING = ("candidates", "presorted", "loop", "matching", "select", "without")
"""The planner's own stages that keep rows, and the builtins that keep the fields that remain."""
_PICKING = ("item", "extreme_by")


class Collections:
    """Traces the builtins that take or build a collection."""

    def __init__(self, build: TermBuilder) -> None:
        self._build = build

    def mapped(self, items: Symbol, function: Callable[[Symbol], Symbol]) -> Symbol:
        """Trace a function for each item of a List, and return the results."""
        build = self._build
        match items:
            case Choice():
                return build.each_branch(items, lambda branch: self.mapped(branch, function))
            case Listed():
                return Listed(tuple(self._under((), function, item) for item in items.items))
            case Items(item, loops, tests):
                return Items(self._under(tests, function, item), loops, tests)
        loop = build.add(r.ITEM, None, items)
        return self.mapped(Items(loop, (loop,)), function)

    def _under(
        self, tests: tuple[int, ...], function: Callable[[Symbol], Symbol], item: Symbol
    ) -> Symbol:
        return self._build.under(tests, lambda: function(item))

    def call(self, node: n.Node, name: str, args: Sequence[Symbol]) -> Symbol:
        """Trace any builtin, or a method of a query, and the lambdas that it applies."""
        if (record := self._record(node, args)) is not None:
            return record
        if not args:
            return self._build.unknown(node)
        return self._build.each_branch(args[0], lambda x: self._on_list(node, name, x, args[1:]))

    def _record(self, node: n.Node, args: Sequence[Symbol]) -> Record | None:
        if isinstance(node, n.Merge):
            return Record({}, tuple(args))
        if not isinstance(node, n.RecordBuilder):
            return None
        rest, pairs = (args[:1], args[1:]) if node.base else ((), args)
        names = [self._string(key) for key in pairs[::2]]
        fields = dict(zip(names, pairs[1::2], strict=False))
        return Record(fields, tuple(rest)) if all(names) else None

    def _string(self, value: Symbol) -> str:
        op, detail, _ = self._build.terms[self._build.term(value)]
        return detail if op == r.CONSTANT and type(detail) is str else ""

    def _on_list(self, node: n.Node, name: str, items: Symbol, args: Sequence[Symbol]) -> Symbol:
        build = self._build
        if name == "reduce":
            fields = {"acc": build.unknown(node)}
            items = self.mapped(items, lambda item: Record({**fields, "val": item}))
        results = [self.mapped(items, function.call) for function in _functions(args)]
        if name == "map" and results:
            return results[0]
        if name == "distinct" and args and (field := self._string(args[0])):
            return self.mapped(items, lambda item: build.field(item, field))
        if name == "filter" and results and isinstance(items, Items):
            return items._replace(tests=(*items.tests, build.term(build.field(results[0], 0))))
        if name == "flatten":
            return self._flattened(node, self.mapped(items, lambda x: self.mapped(x, _same)))
        kept = builtins.items_of(name, 1 + len(args))
        if kept is builtins.Items.ONE or name in _PICKING:
            return self._any_item(node, self.mapped(items, _same))
        return items if kept is builtins.Items.SOME or name in _KEEPING else build.unknown(node)

    def _flattened(self, node: n.Node, lists: Symbol) -> Symbol:
        match lists:
            case Items(Items(item, inner_loops, inner_tests), loops, tests):
                return Items(item, loops + inner_loops, tests + inner_tests)
        return self._build.unknown(node)

    def _any_item(self, node: n.Node, items: Symbol) -> Symbol:
        if isinstance(items, Listed) and items.items:
            return reduce(lambda a, b: Choice(self._build.unknown(node), a, b), items.items)
        return self._build.field(items, 0)


def _same(item: Symbol) -> Symbol:
    return item


def _functions(values: Sequence[Symbol]) -> list[Function]:
    """Return the lambdas among the arguments of a builtin, also within Lists and Maps."""
    functions = [value for value in values if isinstance(value, Function)]
    for value in values:
        if isinstance(value, Listed | Record):
            parts = value.items if isinstance(value, Listed) else (*value.fields.values(),)
            functions += [part for part in parts if isinstance(part, Function)]
    return functions
