"""The builtins that visit the items of a List, as sums over its positions."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from ....frontend import nodes as n
from ..memory_model import values as v
from ..memory_model.values import EXACT, LIST, MAP, NULL, UNIT, Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from .evaluator import Evaluator
from .execution import Gap
from .loop_heads import LoopHead
from .loops import Iteration, Loops, iterate
from .operators import described, first_of
from .times import common_scale

QUERIES = frozenset({"map", "filter", "find", "any", "all", "count", "reduce"})

Function = Callable[[Value], Value]


class ListQueries:
    """The queries of one interpreter."""

    def __init__(self, code: Evaluator, loops: Loops) -> None:
        self._code = code
        self._loops = loops
        self._run = code.run

    def higher_order(self, name: str, args: list[Value], node: n.Node) -> Value:
        """Evaluate `map`, `filter`, `find`, `any`, `all`, `count` or `reduce`."""
        function = args[-1].call if len(args) == (3 if name == "reduce" else 2) else None
        if function is None:
            return self._code.unknown_call(f"`{name}` with a computed lambda", node)
        self._run.fail(t.not_(args[0].is_(LIST)))
        items = args[0].only(LIST)
        if name == "reduce":
            return self._reduce(items, args[1], function, node)
        if name == "map":
            return self.mapped(items, function, node)
        truthy = self._code.ops.truthy
        return self.select(name, items, lambda item: truthy(function(item)), node)

    def mapped(self, items: Value, function: Function, node: n.Node) -> Value:
        one = self._visit(items, None, lambda item, _: function(item), node)
        if one is None:
            return self._run.unknown((LIST,))
        # A lazy query may skip an item for which the function fails, but then never uses it.
        member = t.and_(one.member, t.not_(one.progress.failed))
        return v.of_list(
            items.size,
            partial(t.substitute, member, one.position),
            partial(v.substituted, one.result, one.position),
        )

    def select(self, name: str, items: Value, test: Callable[[Value], Term], node: n.Node) -> Value:
        """Evaluate `filter`, `find`, `any`, `all` or `count`."""
        run = self._run

        def passes(item: Value, _: Value) -> Value:
            holds = test(item)
            # An index may skip a row for which the test would fail.
            return v.of_bool(t.ite(run.now.failed, run.fresh("Bool"), holds))

        one = self._visit(items, None, passes, node)
        if one is None:
            return run.unknown()
        if name == "all":
            return v.of_bool(t.not_(one.somewhere(t.not_(one.result.truth))))
        member = t.and_(one.member, one.result.truth)
        found = t.count(one.position, member)
        retained = v.of_list(found, lambda at: t.substitute(member, one.position, at), items.item)
        if name == "find":
            return self._code.ops.item_at(retained, t.ZERO)
        results = {
            "filter": retained,
            "count": v.of_int(found),
            "any": v.of_bool(t.lt(t.ZERO, found)),
        }
        return results[name]

    def extreme(self, name: str, items: Value, key: Function, node: n.Node) -> Value | None:
        """Evaluate `min_by` or `max_by`. Return None unless the keys are times or exact numbers."""
        run, keys = self._run, self.mapped(items, key, node)
        with run.for_each() as position:
            own = v.item_of(keys, position)
        scale = common_scale(own)
        if not (scale or (own.may_be(*EXACT) and {*own.cases} <= {UNIT, *EXACT})):
            return None
        competes = t.and_(keys.member(position), t.not_(own.is_(UNIT)))
        has_result = t.exists(position, competes) if own.may_be(UNIT) else t.lt(t.ZERO, items.size)
        chosen, rank = run.fresh("String"), scale.number(own.atom) if scale else own.number
        best = t.substitute(rank, position, chosen)
        beats = t.and_(competes, t.lt(rank, best) if name == "min_by" else t.lt(best, rank))
        is_best = t.and_(
            t.substitute(competes, position, chosen), t.not_(t.exists(position, beats))
        )
        run.assume(t.implies(has_result, is_best))
        return v.choice(has_result, v.item_of(items, chosen), NULL)

    def sum_by(self, items: Value, name: str, node: n.Node) -> Value:
        def plus(item: Value, total: Value) -> Value:
            cell = v.field_of(item, name)
            # An empty column is an error if another one differs only in case.
            self._run.may_fail(cell.is_(UNIT))
            amount = first_of((cell.is_(*EXACT), cell.only(*EXACT)), (TRUE, v.of_int(0)))
            is_plain = t.and_(item.is_(MAP), cell.is_(UNIT, *EXACT))
            other = self._code.ops.opaque(
                t.not_(is_plain), f"a sum of {described(cell)}", node, v.NUMBERS
            )
            return v.choice(is_plain, self._code.ops.arithmetic("+", total, amount, node), other)

        one = self._visit(items, v.of_int(0), plus, node)
        return self._run.unknown() if one is None else one.finals[None]

    def _reduce(self, items: Value, start: Value, function: Function, node: n.Node) -> Value:
        def step(item: Value, total: Value) -> Value:
            pair = v.of_map({"acc": total, "val": item}, t.number(2))
            return function(replace(pair, elements=(total, item)))

        run, one = self._run, self._visit(items, start, step, node)
        if one is None:
            return run.unknown()
        if one.is_exact or run.bound or one.finals[None].is_(*EXACT) is not TRUE:
            return one.finals[None]
        head = LoopHead(run, (), items, node.span)  # Only a loop invariant can bound the result.
        gap = Gap("the exact result of `reduce`", node.site)
        total = head.add_variable(start, v.union(one.finals[None].cases), gap)
        head.enter()
        with run.when(head.again):
            run.assume(items.member(head.position))
            head.close([step(v.item_of(items, head.position), total)])
            run.assume(FALSE)
        run.assume(t.eq(total.number, one.finals[None].number))
        return total

    def _visit(
        self, items: Value, start: Value | None, step: Callable[[Value, Value], Value], node: n.Node
    ) -> Iteration[None, Value] | None:
        """Run `step` on each item and an accumulator. Return None if it writes."""
        run, loops = self._run, self._loops

        def body(item: Value, heads: dict[None, Value]) -> tuple[dict[None, Value], Value]:
            result = step(item, heads.get(None, NULL))
            return {None: result}, result

        def iteration(item: Value) -> Term:
            step(item, run.unknown())
            return FALSE

        gap = Gap(f"the exact result of `{getattr(node, 'name', '')}`", node.site)
        one = iterate(run, items, {} if start is None else {None: start}, body, gap)
        if one.progress.writes:
            reached = run.unknown((LIST,)).member  # `find`, `any` and `all` may stop early.
            visited = replace(items, member=lambda at: t.and_(items.member(at), reached(at)))
            loops.repeat(n.Unit(span=node.span), iteration, visited)
            return None
        run.may_fail(one.somewhere(one.progress.failed))
        return one
