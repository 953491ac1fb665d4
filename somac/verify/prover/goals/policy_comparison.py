"""Compares a call with the same call for which one slot hides no rows (design/verifier.md).

    if bans.has(req.user) { return [] }
    posts.values

The read of `posts` is reached if `!(has_ban && (may_see_it || reveals_bans))`. The call gains from
the policy if that holds with `reveals_bans` false, but not with `reveals_bans` true.

A job or a later step runs in another transaction, where the comparison starts anew. A value that is
passed to it must therefore be the same on both sides.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from somart.core.values.response_marker import STATUS

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.catalogue.builtins import Effect
from ....resolve.access.absence_checks import ACTIONS
from ....resolve.access.policies import policies_of
from ....resolve.code.bodies import Body
from ....resolve.code.effects import combined, effects_of
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.value_leaves import Leaf, leaves_of
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from ..symbolic.execution import Execution, Gap, Unmodelled
from ..symbolic.interpreter import Interpreter
from ..symbolic.steps import Step

_REVEALS_ANY = t.pure("reveals a slot", "Bool")
_Side = Callable[[Term], Term]
"""Gives the flags in a term their values on one side of the comparison."""
_LOOPS = (n.For, n.While, n.Each)


class Differences(NamedTuple):
    """The conditions that hidden rows make a call do more, and that they change a passed value."""

    gain: Term
    passed: list[tuple[n.Node, Term]]


def differences_of(context: Context, step: Step, slots: Sequence[n.Slot]) -> Iterator[Differences]:
    """Yield for each slot what its hidden rows may change in a call."""
    code = _Recorder(context, _Execution("compared", context.types))
    tables = context.tables
    flags = code.memory.revealed = {
        id(slot): t.pure(f"reveals slot {tables.of('slot', slot).name}", "Bool") for slot in slots
    }
    try:
        step.action(code)
    except Unmodelled, RecursionError:
        yield from (Differences(TRUE, []) for _ in slots)
        return
    hidden = dict.fromkeys((_REVEALS_ANY, *flags.values()), FALSE)
    actual = _setting(hidden)
    passed = [(handover, code.leaves_behind(handover.values)) for handover in code.handovers]
    for slot_id, flag in flags.items():
        if slot_id not in code.memory.filtered:
            yield Differences(FALSE, [])
            continue
        other = _setting(hidden | {_REVEALS_ANY: TRUE, flag: TRUE})
        changes = [
            (x.node, code.change(x.condition, leaves, actual, other)) for x, leaves in passed
        ]
        yield Differences(code.gain(actual, other), changes)


def _setting(flags: dict[Term, Term]) -> _Side:
    return t.rewriter(lambda term, _: flags.get(term))


def _has_content(response: Value) -> Term:
    """Return whether a response is neither empty, nor an error or a redirect."""
    is_empty = t.and_(response.is_(v.LIST), t.le(response.size, t.ZERO))
    is_blank = t.and_(response.is_(v.STRING), t.eq(response.atom, t.EMPTY))
    status, error = (v.field_of(response, name) for name in (STATUS, "error"))
    has_failed = t.and_(status.is_(v.INT), t.le(t.number(300), status.number))
    is_error = t.and_(response.is_(v.MAP), t.or_(has_failed, error.is_(v.STRING)))
    return t.not_(t.or_(response.is_(v.UNIT), is_empty, is_blank, is_error))


@dataclass
class _Evaluation:
    """A `node` that is reached under `condition`, within as many iterations as `depth` says."""

    node: n.Node
    condition: Term
    depth: int
    operands: list[Value] = field(default_factory=list)


class _Handover(NamedTuple):
    """The `values` that a `node` passes to another transaction if `condition` holds."""

    node: n.Node
    condition: Term
    values: list[Value]


@dataclass
class _Execution(Execution):
    """With revealed rows, only checks reject a call. A denied write of such a row is no check."""

    evaluations: list[_Evaluation] = field(default_factory=list)  # those that have not ended
    origins: dict[str, _Evaluation] = field(default_factory=dict)  # of the unknowns, by name
    is_in_policy: bool = False

    def new_name(self, gap: Gap | None = None) -> str:
        name = super().new_name(gap)
        if self.evaluations:
            self.origins[name] = self.evaluations[-1]
        return name

    def fail(self, condition: Term = TRUE) -> None:
        kinds = [type(evaluation.node) for evaluation in self.evaluations]
        # A loop passes on the failures of its body.
        is_check = bool(kinds) and kinds[-1] in (n.Require, n.Fail, n.Ensure, n.For)
        is_in_query = len(self.bound) > kinds.count(n.For)
        is_caught = self.is_in_policy or is_in_query or n.Try in kinds
        super().fail(t.and_(condition, TRUE if is_check or is_caught else t.not_(_REVEALS_ANY)))


class _Recorder(Interpreter):
    """Runs a call, and records the conditions under which it reads, acts and responds."""

    run: _Execution

    def __init__(self, context: Context, run: _Execution) -> None:
        super().__init__(context, run)
        self._effects = effects_of(context.program)
        self._policies = {id(policy.body.root) for policy in policies_of(context.program)}
        self._reads: list[Term] = []
        self._actions: list[Term] = []
        self._contents: list[Term] = []
        self._list_fields: dict[str, None] = {}  # of the Maps that the call builds
        self._field_names: dict[str, None] = {}  # likewise
        self.handovers: list[_Handover] = []

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value:
        outer = self.run.is_in_policy
        self.run.is_in_policy |= id(body.root) in self._policies
        result = super().call(body, args, node)
        self.run.is_in_policy = outer
        if not (self._stack or self.run.is_job):
            lists = (v.field_of(result, name) for name in self._list_fields)
            self._contents = [_has_content(result)]
            self._contents += (t.and_(x.is_(v.LIST), t.lt(t.ZERO, x.size)) for x in lists)
        elif not self._stack and any(
            x.done and x.callee and x.callee.root is body.root for x in self.context.jobs
        ):
            self.handovers.append(_Handover(body.root, self.run.alive, [result]))
        return result

    def value(self, node: n.Node) -> Value:
        run, body = self.run, self.frame.body
        if not run.is_in_policy:
            # The path starts anew in each iteration, so a loop also counts as a whole.
            nodes = list(walk(node)) if isinstance(node, n.For | n.Lambda) else [node]
            effects = combined(self._effects.within(body, nodes))
            if effects & ACTIONS:
                self._actions.append(t.and_(run.now.path, self._enclosing_conditions()))
            elif effects & Effect.READ_SLOT and not run.bound:
                self._reads.append(run.alive)
        run.evaluations.append(_Evaluation(node, self._entry_condition(node), len(run.bound)))
        result = super().value(node)
        if self._hands_over(node):
            condition = t.and_(run.alive, self._enclosing_conditions())
            self.handovers.append(_Handover(node, condition, run.evaluations[-1].operands))
        run.evaluations.pop()
        self._note_operand(result)
        match node:
            case n.Call("response", (n.Int(status), *_)):
                return v.of_map({STATUS: v.of_int(status), "error": v.NULL}, result.size, result)
            case n.Call() if result.may_be(v.MAP):
                names = (x for x in result.names or () if result.field(x).may_be(v.LIST))
                self._list_fields |= dict.fromkeys(names)
        return result

    def _converted(self, node: n.Node, value: Value) -> Value:
        result = super()._converted(node, value)
        if result is not value and self.run.evaluations:
            self.run.evaluations[-1].operands.append(value)
        return result

    def _enclosing_conditions(self) -> Term:
        """Return what the path leaves out in a loop, where it starts anew in each iteration."""
        if not self.run.bound:
            return TRUE
        return t.and_(*(outer.condition for outer in self.run.evaluations))

    def _entry_condition(self, node: n.Node) -> Term:
        """Return the path to a node. The body of a summarized `for` also needs an item."""
        run = self.run
        outer = run.evaluations[-1] if run.evaluations else None
        if not (outer and isinstance(outer.node, n.For) and len(run.bound) > outer.depth):
            return run.now.path
        items = outer.operands[0]
        return t.and_(run.now.path, t.implies(items.is_(v.LIST), items.member(run.bound[-1])))

    def _note_operand(self, value: Value) -> None:
        """Record a value for its parent. A loop also depends on the values of its statements."""
        if value.names is not None:
            self._field_names |= dict.fromkeys(value.names)
        if not self.run.evaluations:
            return
        *enclosing, parent = self.run.evaluations
        parent.operands.append(value)
        if isinstance(parent.node, n.Stmt | n.Match) and not self.run.is_in_policy:
            for outer in enclosing:
                if isinstance(outer.node, _LOOPS):
                    outer.operands.append(value)

    def _hands_over(self, node: n.Node) -> bool:
        """Return whether a node enqueues a job, or stores the variables of a workflow's run."""
        match node:
            case n.Later():
                return not isinstance(node, n.Cancel)
            case n.Method(n.Name(slot), "set"):
                return self.context.program.is_generated(slot)
            case n.Call("run assign" | "run add_item" | "run report"):
                return True
        return False

    def leaves_behind(self, values: Sequence[Value]) -> list[Leaf]:
        """Return the leaves of some values, and of the operands of what is not modelled in them.

        Both sides share the result of such code, so only its operands can show a difference.
        """
        leaves: list[Leaf] = []
        pending = list(values)
        seen_terms: set[Term] = set()
        followed: set[int] = set()
        while pending:
            own = leaves_of(pending.pop(), self._field_names)
            leaves += own
            for term in t.subterms((leaf.term for leaf in own), seen_terms):
                origin = self._origin_of(term)
                if origin is not None and id(origin) not in followed:
                    followed.add(id(origin))
                    pending += origin.operands
        return list(dict.fromkeys(leaves))

    def _origin_of(self, term: Term) -> _Evaluation | None:
        """Return what has computed an unknown value. The choice of a visible row is not one."""
        if t.has_role(term, "unknown") and (term.data.part or term.data.name in self.run.gaps):
            return self.run.origins.get(term.data.name)
        return None

    def change(self, condition: Term, leaves: Sequence[Leaf], actual: _Side, other: _Side) -> Term:
        """Return the condition that both sides commit a handover, but with other leaves."""
        differences = (
            t.and_(actual(guard), t.not_(t.eq(actual(term), other(term))))
            for guard, term in leaves
            if actual(term) is not other(term)
        )
        commits = t.and_(condition, self.run.alive)
        return self._closed(t.and_(t.or_(*differences), actual(commits), other(commits)))

    def gain(self, actual: _Side, other: _Side) -> Term:
        """Return the condition that the call commits and does what it would not do otherwise."""
        commits = self.run.alive
        events = (*self._reads, *(t.and_(x, commits) for x in (*self._actions, *self._contents)))
        extra = (t.and_(actual(x), t.not_(other(x))) for x in events if actual(x) is not other(x))
        return self._closed(t.and_(actual(commits), t.or_(*extra)))

    def _closed(self, condition: Term) -> Term:
        """Return a condition with an arbitrary position for each free variable."""
        for position in sorted(condition.free, key=lambda variable: variable.data):
            condition = t.substitute(condition, position, self.run.fresh("String"))
        return condition
