"""Flow-sensitive facts about an instance's state, derived from a handler's own tests.

A fact lists the possible values of `get_status(e)`. Comparisons, matches, `require` and earlier
transitions establish facts. Anything that may change an instance's state discards them all.
"""

from collections.abc import Iterable, Sequence

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....resolve.code.call_syntax import literal_string

Known = dict[n.Node, frozenset[str]]
Made = dict[n.Node, frozenset[int]]


class StatusFacts:
    """The facts at one point in a body. The object is immutable."""

    def __init__(
        self,
        states: frozenset[str],
        known: Known,
        names: dict[str, n.Node],
        made: Made | None = None,
        latest: frozenset[int] = frozenset(),
    ) -> None:
        self.states = states  # all states that `get_status` can return
        self.known = known
        self.names = names  # variables that hold the status of an instance
        self.made = made or {}  # the calls in this run that put each instance in its state
        self.latest = latest  # the calls in this run that may have no follower yet

    @classmethod
    def none(cls, states: Iterable[str]) -> StatusFacts:
        return cls(frozenset(states), {}, {})

    def empty(self) -> StatusFacts:
        return StatusFacts(self.states, {}, {}, {}, self.latest)

    def merged_with(self, before: StatusFacts) -> StatusFacts:
        """Return empty facts for a point reached with or without the code since `before`."""
        return StatusFacts(self.states, {}, {}, {}, self.latest | before.latest)

    def of(self, instance: n.Node) -> frozenset[str] | None:
        """Return the possible states of `instance`, or None if nothing is known."""
        return self.known.get(instance)

    def moved(self, instance: n.Node, target: str | None, by: int) -> StatusFacts:
        """Return the facts after the `transition` call numbered `by`.

        Only `instance` is known afterwards, if its target is. Any other expression may be an alias
        of it.
        """
        latest = self.latest - self.made.get(instance, frozenset()) | {by}
        if target is None or not _is_stable(instance):
            return StatusFacts(self.states, {}, {}, {}, latest)
        known, made = {instance: frozenset({target})}, {instance: frozenset({by})}
        return StatusFacts(self.states, known, {}, made, latest)

    def bound(self, name: str, value: n.Node | None) -> StatusFacts:
        """Return the facts after `name = value`, dropping those that mention `name`."""
        known = {e: states for e, states in self.known.items() if not _mentions(e, name)}
        names = {k: e for k, e in self.names.items() if k != name and not _mentions(e, name)}
        instance = _instance(value)
        if instance is not None and not _mentions(instance, name):
            names[name] = instance
        made = {e: sites for e, sites in self.made.items() if e in known}
        return StatusFacts(self.states, known, names, made, self.latest)

    def merged(self, other: StatusFacts) -> StatusFacts:
        """Return the facts that hold where two control-flow paths join."""
        known = {e: self.known[e] | other.known[e] for e in self.known.keys() & other.known.keys()}
        shared = self.names.items() & other.names.items()
        made = {e: self.made[e] | other.made[e] for e in self.made.keys() & other.made.keys()}
        return StatusFacts(self.states, known, dict(shared), made, self.latest | other.latest)

    def assuming(self, condition: n.Node, truth: bool = True) -> StatusFacts:
        """Return the facts given that `condition` evaluated to `truth`."""
        if isinstance(condition, n.Unary) and condition.op == "!":
            return self.assuming(condition.operand, not truth)
        if isinstance(condition, n.Not):
            return self.assuming(condition.operand, not truth)
        parts, together = _parts(condition)
        if parts:
            if together == truth:
                facts = self
                for part in parts:
                    facts = facts.assuming(part, truth)
                return facts
            branches = [self.assuming(part, truth) for part in parts]
            facts = branches[0]
            for branch in branches[1:]:
                facts = facts.merged(branch)
            return facts
        if isinstance(condition, n.Binary) and condition.op in ("==", "!="):
            for one, other in (
                (condition.left, condition.right),
                (condition.right, condition.left),
            ):
                instance, text = self.subject(one), literal_string(other)
                if instance is not None and text is not None:
                    return self.narrowed(instance, [text], truth == (condition.op == "=="))
        return self

    def subject(self, node: n.Node) -> n.Node | None:
        """Return the instance whose status `node` evaluates to, if any."""
        if isinstance(node, n.Name):
            return self.names.get(node.name)
        return _instance(node)

    def narrowed(self, instance: n.Node, texts: Sequence[str], among: bool = True) -> StatusFacts:
        """Return the facts given that the status is in `texts` or, without `among`, is not."""
        before = self.known.get(instance, self.states)
        states = before & frozenset(texts) if among else before - frozenset(texts)
        known = {**self.known, instance: states}
        return StatusFacts(self.states, known, self.names, self.made, self.latest)


def _parts(condition: n.Node) -> tuple[tuple[n.Node, ...], bool]:
    """Return the operands of a conjunction (with True) or of a disjunction (with False)."""
    if isinstance(condition, n.Binary) and condition.op in ("&&", "||"):
        return (condition.left, condition.right), condition.op == "&&"
    return (), True


def _instance(value: n.Node | None) -> n.Node | None:
    """Return the `e` of `get_status(e)`, if evaluating it twice gives the same instance."""
    if isinstance(value, n.Call) and value.name == "get_status" and len(value.args) == 1:
        return value.args[0] if _is_stable(value.args[0]) else None
    return None


def _is_stable(node: n.Node) -> bool:
    """Return whether an expression's value depends only on its variables."""
    if isinstance(node, n.Field):
        return _is_stable(node.target)
    return isinstance(node, n.Name | n.Int) or literal_string(node) is not None


def _mentions(expression: n.Node, name: str) -> bool:
    return any(isinstance(node, n.Name) and node.name == name for node in walk(expression))
