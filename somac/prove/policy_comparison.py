"""Compares a call with the same call for which one slot hides no rows (design/verifier.md).

    if bans.has(req.user) { return [] }
    posts.values

The read of `posts` is reached if `!(has_ban && (may_see_it || reveals_bans))`. The call gains from
the policy if that holds with `reveals_bans` false, but not with `reveals_bans` true.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from somart.core.values.response_marker import STATUS

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.builtins import Effect
from ..resolve.absence_checks import ACTIONS
from ..resolve.bodies import Body
from ..resolve.effects import combined, effects_of
from ..resolve.policies import policies_of
from . import terms as t
from . import values as v
from .context import Context
from .execution import Execution, Unmodelled
from .interpreter import Interpreter
from .steps import Step
from .terms import FALSE, TRUE, Term
from .values import Value

_REVEALS_ANY = t.pure("reveals a slot", "Bool")


def gains_of(context: Context, step: Step, slots: Sequence[n.Slot]) -> Iterator[Term]:
    """Yield for each slot the condition that a call does more because rows of it are hidden."""
    code = _Recorder(context, _Execution("compared", context.types))
    flags = code.memory.revealed = {
        id(slot): t.pure(f"reveals slot {at}", "Bool") for at, slot in enumerate(slots)
    }
    try:
        step.action(code)
    except (Unmodelled, RecursionError):
        yield from (TRUE for _ in slots)
        return
    hidden = dict.fromkeys((_REVEALS_ANY, *flags.values()), FALSE)
    for flag in flags.values():
        yield code.gain(hidden, hidden | {_REVEALS_ANY: TRUE, flag: TRUE})


def _has_content(response: Value) -> Term:
    """Return whether a response is neither empty, nor an error or a redirect."""
    is_empty = t.and_(response.is_(v.LIST), t.le(response.size, t.ZERO))
    is_blank = t.and_(response.is_(v.STRING), t.eq(response.atom, t.EMPTY))
    status, error = (v.field_of(response, name) for name in (STATUS, "error"))
    has_failed = t.and_(status.is_(v.INT), t.le(t.number(300), status.number))
    is_error = t.and_(response.is_(v.MAP), t.or_(has_failed, error.is_(v.STRING)))
    return t.not_(t.or_(response.is_(v.UNIT), is_empty, is_blank, is_error))


@dataclass
class _Execution(Execution):
    """With revealed rows, only checks reject a call. A denied write of such a row is no check."""

    nodes: list[n.Node] = field(default_factory=list)  # those that are being evaluated
    is_in_policy: bool = False

    def fail(self, condition: Term = TRUE) -> None:
        kinds = [type(node) for node in self.nodes]
        # A loop passes on the failures of its body.
        is_check = bool(kinds) and kinds[-1] in (n.Require, n.Ensure, n.For)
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

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value:
        outer = self.run.is_in_policy
        self.run.is_in_policy |= id(body.root) in self._policies
        result = super().call(body, args, node)
        self.run.is_in_policy = outer
        if not (self._stack or self.run.is_job):
            lists = (v.field_of(result, name) for name in self._list_fields)
            self._contents = [_has_content(result)]
            self._contents += (t.and_(x.is_(v.LIST), t.lt(t.ZERO, x.size)) for x in lists)
        return result

    def value(self, node: n.Node) -> Value:
        run, body = self.run, self.frame.body
        if not run.is_in_policy:
            # The path starts anew in each iteration, so a loop also counts as a whole.
            nodes = list(walk(node)) if isinstance(node, n.For | n.Lambda) else [node]
            effects = combined(self._effects.within(body, nodes))
            if effects & ACTIONS:
                self._actions.append(run.now.path)
            elif effects & Effect.READ_SLOT and not run.bound:
                self._reads.append(run.alive)
        run.nodes.append(node)
        result = super().value(node)
        run.nodes.pop()
        match node:
            case n.Call("response", (n.Int(status), *_)):
                return v.of_map({STATUS: v.of_int(status), "error": v.NULL}, result.size, result)
            case n.Call() if result.may_be(v.MAP):
                names = (x for x in result.names or () if result.field(x).may_be(v.LIST))
                self._list_fields |= dict.fromkeys(names)
        return result

    def gain(self, hidden: dict[Term, Term], revealed: dict[Term, Term]) -> Term:
        """Return the condition that the call commits and does what it would not do otherwise."""
        actual = t.rewriter(lambda term, _: hidden.get(term))
        other = t.rewriter(lambda term, _: revealed.get(term))
        commits = self.run.alive
        events = (*self._reads, *(t.and_(x, commits) for x in (*self._actions, *self._contents)))
        extra = (t.and_(actual(x), t.not_(other(x))) for x in events if actual(x) is not other(x))
        gain = t.and_(actual(commits), t.or_(*extra))
        for position in sorted(gain.free, key=lambda variable: variable.data):
            gain = t.substitute(gain, position, self.run.fresh("String"))
        return gain
