"""Loops and other iteration over Lists.

Iterations that do not depend on each other are summarized exactly, as one iteration for an
arbitrary position. Any other loop is proved by induction: the invariant must hold at its head.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....resolve.code.scopes import Var
from ..limits import UNROLLED_ITEMS
from ..memory_model import values as v
from ..memory_model.state import Layer
from ..memory_model.tables import Table
from ..memory_model.values import EXACT, LIST, NULL, Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Path, Sort, Term
from .batches import run_each
from .evaluator import Evaluator
from .execution import Execution, Gap, Progress, Write
from .loop_heads import LoopHead
from .operators import described, first_of
from .policy_memory import PolicyMemory


@dataclass(frozen=True)
class Iteration[K, R]:
    """One iteration at the variable `position`, from the state before the loop.

    `finals` are the values of the accumulators after all iterations. The result `is_exact` if
    they are sums of known summands. It `feeds_back` if a summand or a check reads a running sum.
    """

    position: Term
    member: Term
    result: R
    finals: dict[K, Value]
    progress: Progress
    is_exact: bool
    feeds_back: bool

    def somewhere(self, condition: Term) -> Term:
        return t.exists(self.position, t.and_(self.member, condition))


def iterate[K, R](
    run: Execution,
    items: Value,
    initial: Mapping[K, Value],
    body: Callable[[Value, dict[K, Value]], tuple[Mapping[K, Value], R]],
    gap: Gap,
) -> Iteration[K, R]:
    """Run `body` for an arbitrary item and arbitrary accumulators, and leave the state as it is."""
    before, types = run.now, {key: v.union(value.cases) for key, value in initial.items()}
    while True:
        run.now = replace(before, path=TRUE, failed=FALSE, writes=(), reads=(), obligations=())
        with run.for_each() as position:
            heads = {key: _accumulator(run, some, gap) for key, some in types.items()}
            ends, result = body(v.item_of(items, position), dict(heads))
        wider = {key: v.union(some, ends[key].cases) for key, some in types.items()}
        if wider == types:
            break
        types = wider
    inner, run.now = run.now, replace(before, reads=before.reads + run.now.reads)
    member, finals, steps = items.member(position), {}, []
    run.adopt_observations(inner, member)
    for key, start in initial.items():
        finals[key] = run.unknown(types[key], gap)
        step = increment(ends[key].number, heads[key].number)
        if step is not None and set(types[key]) <= set(EXACT):
            added = t.total(position, t.ite(member, step, t.ZERO))
            finals[key] = replace(run.unknown(types[key]), number=t.add(start.number, added))
            steps.append(step)
    terms = list(t.subterms([*steps, inner.failed]))
    has_gaps = any(t.has_role(term, "unknown") and term.data.name in run.gaps for term in terms)
    feeds_back = not {head.number for head in heads.values()}.isdisjoint(terms)
    is_exact = len(steps) == len(heads) and not has_gaps
    return Iteration(position, member, result, finals, inner, is_exact, feeds_back)


def _accumulator(run: Execution, types: v.Types, gap: Gap) -> Value:
    value = run.unknown(types, gap)
    return replace(value, number=run.fresh(value.number.sort, gap=gap))


def increment(term: Term, start: Term) -> Term | None:
    """Return `term - start` if `term` is `start` plus something."""
    if term is start:
        return t.ZERO
    if term.op == "ite":
        a, b = (increment(branch, start) for branch in term.args[1:])
        return a and b and t.ite(term.args[0], a, b)
    for at, arg in enumerate(term.args if term.op == "+" else ()):
        if (rest := increment(arg, start)) is not None:
            return t.add(rest, *term.args[:at], *term.args[at + 1 :])
    return None


@dataclass(frozen=True)
class _Jumps:
    """How one iteration has left its loop."""

    breaks: Term
    returns: Term
    result: Value

    @property
    def leaves(self) -> Term:
        return t.or_(self.breaks, self.returns)


class Loops:
    """The loops of one interpreter."""

    def __init__(self, code: Evaluator, memory: PolicyMemory) -> None:
        self._code = code
        self._memory = memory
        self._run = code.run

    def run(self, node: n.For | n.While | n.Each) -> Value:
        code = self._code
        if isinstance(node, n.While):
            self.repeat(node, lambda _: self._while_iteration(node))
            return NULL
        items = self._items(code.value(node.iterable), node)
        if isinstance(node, n.Each):
            return run_each(code, self._memory, node, items)
        if items.elements is not None and len(items.elements) <= UNROLLED_ITEMS:
            self._unroll(node, items.elements)
        else:
            self._for(node, items)
        return self._run.unknown(gap=Gap("the value of a loop", node.span))

    def _items(self, value: Value, node: n.Node) -> Value:
        once = (v.UNIT, v.BOOL, *v.NUMBERS, v.VARIANT)
        others = self._run.unknown((LIST,), Gap(f"a loop over {described(value)}", node.span))
        return first_of(
            (value.is_(LIST), value.only(LIST)),
            (value.is_(*once), v.of_elements([value.only(*once)])),
            (value.is_(v.MAP, v.STRING, v.OTHER), others),
        )

    def _iteration(self, node: n.For | n.While, item: Value | None) -> Term:
        """Run the body once, up to the next iteration. Return the condition of a `break`."""
        frame = self._code.frame
        outer = frame.breaks, frame.continues
        breaks: list[Term] = []
        frame.breaks, frame.continues = breaks, []
        if item is not None:
            self._code.bind(node, item)
        self._code.value(node.body)
        self._run.now.path = t.or_(self._run.now.path, *frame.continues)
        frame.breaks, frame.continues = outer
        return t.or_(*breaks)

    def _while_iteration(self, node: n.While) -> Term:
        holds = self._code.ops.truthy(self._code.value(node.condition))
        path = self._run.now.path
        self._run.now.path = t.and_(path, holds)
        return t.or_(self._iteration(node, None), t.and_(path, t.not_(holds)))

    def _unroll(self, node: n.For, items: Iterable[Value]) -> None:
        """Run the body for each item of a literal List."""
        entry, returns = self._run.now.path, len(self._code.frame.returns)
        breaks = [self._iteration(node, item) for item in items]
        has_returned = len(self._code.frame.returns) > returns
        self._run.now.path = t.or_(self._run.now.path, *breaks) if has_returned else entry

    def _assigned(self, node: n.Node) -> dict[Var, Value]:
        """Return the variables from outside a loop that it assigns, with their values."""
        frame = self._code.frame
        found = (frame.scopes.var(one) for one in walk(node) if isinstance(one, n.Assign))
        return {
            var: frame.variables.get(var) or self._run.unknown()
            for var in found
            if var is not None and (var in frame.variables or var.origin == "assigned")
        }

    # --- Independent iterations -------------------------------------------------------------------

    def _for(self, node: n.For, items: Value) -> None:
        """Summarize the iterations if they are independent, and otherwise use induction."""
        run, frame = self._run, self._code.frame
        variables, returns = frame.variables, frame.returns

        def body(item: Value, heads: dict[Var, Value]) -> tuple[dict[Var, Value], _Jumps]:
            frame.variables, frame.returns = {**variables, **heads}, []
            breaks = self._iteration(node, item)
            returned = t.or_(*(path for path, _ in frame.returns))
            return frame.variables, _Jumps(breaks, returned, first_of(*frame.returns))

        gap = Gap("a variable that a loop assigns", node.span)
        one = iterate(run, items, self._assigned(node), body, gap)
        frame.variables, frame.returns = variables, returns

        def inductively() -> Value:
            self.repeat(node, lambda item: self._iteration(node, item), items)
            return NULL

        def at_once() -> Value:
            if one.progress.writes or run.bound or _has_only_sums(one):
                self._apply_writes(one)
                self._assign_finals(one, gap)
            else:  # Only a loop invariant can bound its variables.
                inductively()
                self._assume_sums(one)
            return self._apply_exits(one)

        self._code.branch(_is_independent(one), at_once, inductively)

    def _assign_finals(self, one: Iteration[Var, _Jumps], gap: Gap) -> None:
        run, variables, leaves = self._run, self._code.frame.variables, one.result.leaves
        for var, final in one.finals.items():
            value = final if leaves is FALSE else run.unknown(v.union(final.cases), gap)
            variables[var] = v.choice(run.now.path, value, variables.get(var) or run.unknown())

    def _assume_sums(self, one: Iteration[Var, _Jumps]) -> None:
        """Add what the summary knows to the variables that induction has left."""
        if one.result.leaves is not FALSE:
            return
        for var, final in one.finals.items():
            value = self._code.frame.variables[var]
            if final.number.height and value.is_(*EXACT) is TRUE:
                self._run.assume(t.eq(value.number, final.number))

    def _apply_exits(self, one: Iteration[Var, _Jumps]) -> Value:
        """Fail or return if some iteration does."""
        run, leaves = self._run, one.result.leaves
        # The order is unknown, so an iteration that leaves may come before one that fails.
        is_reached = t.implies(one.somewhere(leaves), run.fresh("Bool"))
        run.fail(t.and_(one.somewhere(one.progress.failed), is_reached))
        if one.result.returns is not FALSE:
            self._return_from(one)
        return NULL

    def _apply_writes(self, one: Iteration[Var, _Jumps]) -> None:
        now, after = self._run.now, one.progress.state
        applies = t.and_(now.path, one.member)
        for name in after.changes(now.state):
            layer = _for_all(one.position, applies, after.layer(name), now.state.layer(name))
            now.state = now.state.with_layer(name, layer)
        now.writes += tuple(replace(w, key=None, guard=now.path) for w in one.progress.writes)

    def _return_from(self, one: Iteration[Var, _Jumps]) -> None:
        run, jumps = self._run, one.result
        is_reached = t.implies(one.somewhere(jumps.breaks), run.fresh("Bool"))

        def leave() -> Value:
            position = run.fresh("String")
            run.assume(t.substitute(t.and_(one.member, jumps.returns), one.position, position))
            return self._code.leave(v.substituted(jumps.result, one.position, position))

        self._code.branch(t.and_(one.somewhere(jumps.returns), is_reached), leave, lambda: NULL)

    # --- Induction over the iterations ------------------------------------------------------------

    def repeat(
        self, node: n.Node, iteration: Callable[[Value], Term], items: Value | None = None
    ) -> None:
        """Run any number of iterations. `iteration` returns the condition that it ends the loop."""
        run, frame = self._run, self._code.frame
        before, variables, returns = run.now, frame.variables, frame.returns
        initial = self._assigned(node)
        types = {var: v.union(value.cases) for var, value in initial.items()}
        tables: dict[Table, None] = {}
        while True:  # Find the tables that the loop writes, and the types of its variables.
            run.now, frame.variables, frame.returns = replace(before), dict(variables), [*returns]
            head = LoopHead(run, tuple(tables), items, node.span)
            for var, some in types.items():
                gap = Gap(f"the exact value of `{var.name}` in this loop", node.span)
                value = head.add_variable(initial[var], some, gap)
                frame.variables[var] = v.choice(before.path, value, initial[var])
            self._cut(head, iteration, list(types))
            more = tables | {write.table: None for write in run.now.writes[len(before.writes) :]}
            finals = zip(types.items(), head.finals.values(), strict=True)
            wider = {var: v.union(some, final.cases) for (var, some), final in finals}
            if (more, wider) == (tables, types):
                break
            tables, types = more, wider
        if len(frame.returns) == len(returns):
            run.now.path = before.path

    def _cut(self, head: LoopHead, iteration: Callable[[Value], Term], assigned: list[Var]) -> None:
        """Skip to the last iteration, and check that any other one preserves the invariant."""
        run, frame, items = self._run, self._code.frame, head.items
        head.enter()
        entry, again = run.now.path, head.again if items else TRUE
        state, variables, returns = run.now.state, dict(frame.variables), len(frame.returns)
        run.now.path, clock = t.and_(entry, again), dict(run.clock)
        if items:
            run.assume(t.and_(items.member(head.position), t.not_(head.visited(head.position))))
        earlier = len(run.now.observations)
        ends = iteration(v.item_of(items, head.position) if items else NULL)
        head.close([frame.variables[var] for var in assigned])
        run.finalize(run.now.observations[earlier:])
        run.assume(FALSE)  # The next iteration starts in one of the states that were skipped to.
        run.now.path, run.clock = t.and_(entry, t.not_(again)), clock
        for total in _totals(head, entry):
            run.assume(total)
        run.now.path = t.or_(run.now.path, ends)
        if ends is FALSE and len(frame.returns) == returns:  # Smaller formulas say the same.
            run.now.state = state
            frame.variables.update({var: variables[var] for var in assigned})


def _totals(head: LoopHead, path: Term) -> Iterator[Term]:
    """Yield the final values of the variables that only add up numbers from the items."""
    position = t.variable(f"item of {head.name}")
    running = dict.fromkeys((head.again, path, *(path.args if path.op == "and" else ())), TRUE)
    for name, value in head.variables.items():
        if head.items and value.cases and {*value.cases, *head.finals[name].cases} <= {*EXACT}:
            final = t.replace(head.finals[name].number, running | {head.position: position})
            step = increment(final, value.number)
            if step is not None and not head.varying(step):
                added = t.total(position, t.ite(head.items.member(position), step, t.ZERO))
                yield t.eq(value.number, t.add(head.initial[name].number, added))


def _has_only_sums(one: Iteration[Var, _Jumps]) -> bool:
    return not one.finals or (one.is_exact and one.result.leaves is FALSE)


def _is_independent(iteration: Iteration[Var, _Jumps]) -> Term:
    """Return the condition that each iteration uses only its own row of the written tables.

    In `for row in slot.values { slot.delete(row.id) }`, that depends on the ids in the rows. A
    field that only leads to another table, such as `line.sku`, is shared by many rows. A summary
    would never apply there, but would make every formula about the step many times larger.
    """
    writes = iteration.progress.writes
    if writes and (iteration.feeds_back or iteration.result.leaves is not FALSE):
        return FALSE
    written = {write.table for write in writes}
    own_keys = {write.key for write in writes if _is_from_own_row(write, iteration.position)}
    read = (key for table, key in iteration.progress.reads if table in written)
    differs = []
    for key in dict.fromkeys((*(write.key for write in writes), *read)):
        if key is None or not (key is iteration.position or key in own_keys):
            return FALSE
        differs.append(t.not_(t.eq(key, iteration.position)))
    return t.not_(iteration.somewhere(t.or_(*differs)))


def _is_from_own_row(write: Write, position: Term) -> bool:
    """Return whether the key of a write comes from the row at `position` of the same table."""
    if write.key is None:
        return False
    columns = (term for term in t.subterms([write.key]) if t.has_role(term, "column"))
    return any(x.data.name == write.table.name and x.args[0] is position for x in columns)


def _for_all(position: Term, applies: Term, after: Layer, before: Layer) -> Layer:
    """Return a table in which each row is as its own iteration leaves it."""

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        own = (position, *at[1:])
        row = t.ite(applies, after(path, part, sort, own), before(path, part, sort, own))
        return t.substitute(row, position, at[0])

    return read
