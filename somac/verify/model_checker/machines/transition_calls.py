"""Collection of the `transition` calls in a body, with their targets and path conditions."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple, assert_never

from ....frontend import nodes as n
from ....frontend.ast_walk import children, walk
from ....frontend.program import Program
from ....frontend.source import Span
from ....resolve.code.bodies import Body
from ....resolve.code.name_resolution import resolve
from . import report_format
from .known_targets import known_targets
from .state_guards import StatusFacts

THE_TRANSITION = -1  # The call number of the transition whose effect is being analyzed.


class TransitionCall(NamedTuple):
    """One call of `transition`.

    `target` is None if it is computed. `sources` are the instance's possible states at the call, or
    None if unknown. `instance` and `written` are the call's arguments.

    `number` is the call's index in the body. `follows` holds the calls that may have just put the
    instance in its current state. `last` holds those of them that, in some runs, nothing follows.
    """

    body: Body
    target: str | None
    path: str
    sources: frozenset[str] | None
    call: Span
    statement: Span
    instance: n.Node
    written: n.Node
    number: int = 0
    follows: frozenset[int] = frozenset()
    last: frozenset[int] = frozenset()
    machine: str = ""  # set in the code of a workflow

    @property
    def shown(self) -> str:
        """The target with its path condition, as the report lists it."""
        return f"{self.target} [{self.path}]" if self.path else str(self.target)


def transition_calls(
    program: Program,
    body: Body,
    states: Iterable[str],
    effects_transition: bool,
    entered: str = "",
    found: str = "",
) -> list[TransitionCall]:
    """Return the `transition` calls of a body in source order.

    `states` are the values that `get_status` can return. `effects_transition` means that one
    transition may cause another. For an effect, `entered` is the state just entered, and calls from
    there follow `THE_TRANSITION`. For a state timeout, `found` is the instance's state.
    """
    facts = StatusFacts.none(states)
    if found:
        facts = facts.narrowed(n.Name("_id"), [found])
    if entered:
        facts = facts.moved(n.Name("_id"), entered, THE_TRANSITION)
    walker = _TransitionCollector(program, body, facts, effects_transition)
    if isinstance(body.root, n.Block):
        walker.block(body.root)
    else:
        walker.visit(body.root)
    last = walker.last | walker.facts.latest
    return [site._replace(last=site.follows & last) for site in walker.sites]


class _TransitionCollector:
    """A visitor in evaluation order. Statement methods return whether they always exit."""

    def __init__(
        self,
        program: Program,
        body: Body,
        facts: StatusFacts,
        effects_transition: bool,
    ) -> None:
        self.resolution = resolve(program)
        self.body = body
        self.facts = facts
        self.effects_transition = effects_transition
        self.path: list[str] = []
        self.sites: list[TransitionCall] = []
        self.calls = 0  # `transition` calls so far
        self.last: frozenset[int] = frozenset()  # calls with no follower at an early exit
        self.statement_span = body.root.span

    def block(self, block: n.Block) -> bool:
        left = False
        for statement in block.statements:
            self.statement_span = statement.span
            left = self.statement(statement) or left
        for statement in block.statements:
            if isinstance(statement, n.Let):  # The binding ends with the block.
                self.facts = self.facts.bound(statement.name, None)
        return left

    def statement(self, node: n.Stmt) -> bool:
        if isinstance(node, n.If):
            return self.branch(node)
        if isinstance(node, n.For):
            self.visit(node.iterable)
            self.repeat("(in for loop)", node.body)
        elif isinstance(node, n.Each):
            self.each(node)
        elif isinstance(node, n.While):
            self.repeat(
                f"while {report_format.expression(node.condition)}", node.body, node.condition
            )
        elif isinstance(node, n.Let | n.Assign):
            self.visit(node.value)
            plain = isinstance(node, n.Let) or node.op == "="
            self.facts = self.facts.bound(node.name, node.value if plain else None)
        elif isinstance(node, n.Require | n.Ensure):
            condition = node.constraint if isinstance(node, n.Require) else node.condition
            self.visit(condition)
            self.facts = self.facts.assuming(condition)
        elif isinstance(node, n.Emit):
            self.visit_all(node.args)
            self.facts = self.facts.empty()
        elif isinstance(node, n.Return | n.Break | n.Continue | n.Later | n.ExprStmt):
            self.visit_all(children(node))
        else:
            assert_never(node)
        leaves = isinstance(node, n.Return | n.Break | n.Continue)
        if leaves:
            self.last |= self.facts.latest
        return leaves

    def each(self, node: n.Each) -> None:
        """Visit an `each`, between whose steps other transactions may run."""
        self.visit(node.iterable)
        self.commit()
        self.repeat(f"(in each {node.size})", node.loop.body)
        self.commit()
        self.block(node.following)

    def commit(self) -> None:
        """End a transaction, which makes its transitions visible and discards all facts."""
        self.last |= self.facts.latest
        self.facts = StatusFacts.none(self.facts.states)

    def branch(self, node: n.If) -> bool:
        self.visit(node.condition)
        text = report_format.expression(node.condition)
        before = self.facts
        left_then = self.visit_under(
            f"if {text}", before.assuming(node.condition), lambda: self.block(node.then)
        )
        after_then = self.facts
        other = node.otherwise
        left_else = self.visit_under(
            f"if not ({text})",
            before.assuming(node.condition, False),
            lambda: other is not None and self.alternative(other),
        )
        if left_else:
            self.facts = after_then
        elif not left_then:
            self.facts = after_then.merged(self.facts)
        return left_then and left_else

    def alternative(self, node: n.Block | n.If) -> bool:
        return self.block(node) if isinstance(node, n.Block) else self.branch(node)

    def visit_under(self, condition: str, facts: StatusFacts, work: Callable[[], bool]) -> bool:
        """Run `work` with `facts` and one more path condition."""
        self.path.append(condition)
        self.facts = facts
        left = work()
        self.path.pop()
        return left

    def repeat(self, text: str, body: n.Block, condition: n.Node | None = None) -> None:
        """Visit a loop body, discarding the facts that hold only before its first iteration."""
        before = self.facts
        start = self.facts.empty()
        self.facts = start
        if condition is not None:
            self.visit(condition)
            start = self.facts.assuming(condition)
        self.visit_under(text, start, lambda: self.block(body))
        self.facts = self.facts.merged_with(before)

    # --- Expressions ------------------------------------------------------------------------------

    def visit_all(self, nodes: Iterable[n.Node]) -> None:
        for node in nodes:
            self.visit(node)

    def visit(self, node: n.Node) -> None:
        if not isinstance(node, n.Expr | n.Block):
            if self.resolution.scopes(self.body).runs(node):  # An interpolation may stay text.
                self.visit_all(children(node))
        elif isinstance(node, n.If):
            self.branch(node)
        elif isinstance(node, n.Match):
            self.match(node)
        elif isinstance(node, n.Lambda | n.Try):
            self.apart(node)
        elif isinstance(node, n.Block):
            self.block(node)
        elif isinstance(node, n.Call):
            self.visit_all(node.args)
            self.call(node)
        elif isinstance(node, n.Binary) and node.op in ("&&", "||", "??"):
            self.visit(node.left)
            before = self.facts
            if node.op != "??":
                self.facts = before.assuming(node.left, node.op == "&&")
            assumed = self.facts
            self.visit(node.right)
            self.facts = before if self.facts is assumed else self.facts.merged_with(before)
        elif isinstance(node, n.Eager | n.Binary | n.Pipe | n.ForRows | n.Propagate):
            self.visit_all(children(node))
            if isinstance(node, n.Propagate):  # `e?` may exit here.
                self.last |= self.facts.latest
        else:
            assert_never(node)

    def apart(self, node: n.Lambda | n.Try) -> None:
        """Visit code that runs later or only in part, and discard the facts afterwards."""
        before = self.facts
        if isinstance(node, n.Lambda):
            self.facts = self.facts.empty()
        self.visit(node.body)
        self.facts = self.facts.merged_with(before)

    def call(self, node: n.Call) -> None:
        if node.name == "transition" and len(node.args) >= 2:
            self.site(node.args[0], node.args[1], node.site, node.machine)
        elif self.resolution.runs_code(self.body, node):
            self.facts = self.facts.empty()

    def site(self, instance: n.Node, target: n.Node, span: Span, machine: str) -> None:
        names = known_targets(self.resolution.program, self.body, target)
        possible: list[str | None] = [*names] if names else [None]
        for name in possible:
            self.sites.append(
                TransitionCall(
                    self.body,
                    name,
                    " ∧ ".join(self.path),
                    self.facts.of(instance),
                    span,
                    self.statement_span,
                    instance,
                    target,
                    self.calls,
                    self.facts.made.get(instance, frozenset()),
                    machine=machine,
                )
            )
        if len(names) != 1 or self.effects_transition:
            self.facts = self.facts.moved(instance, None, self.calls)
        elif names[0] in self.facts.states:  # Otherwise it belongs to another machine.
            self.facts = self.facts.moved(instance, names[0], self.calls)
        self.calls += 1

    def match(self, node: n.Match) -> None:
        self.visit(node.subject)
        subject = self.facts.subject(node.subject)
        rest, ends = self.facts, []
        for arm in node.arms:
            texts = _matched_strings(arm)
            one = len(arm.patterns) == 1
            shown = report_format.pattern(arm.patterns[0]) if one else report_format.OTHER
            here = rest if subject is None or texts is None else rest.narrowed(subject, texts)
            for name in _bound_names(arm):
                here = here.bound(name, None)
            left = self.visit_under(f"(match arm {shown})", here, partial(self.arm, arm))
            for name in _bound_names(arm):
                self.facts = self.facts.bound(name, None)
            if not left:
                ends.append(self.facts)
            if subject is not None and texts is not None and arm.guard is None:
                rest = rest.narrowed(subject, texts, among=False)
        self.facts = ends[0] if ends else rest
        for end in ends[1:]:
            self.facts = self.facts.merged(end)

    def arm(self, arm: n.Arm) -> bool:
        if arm.guard is not None:
            self.visit(arm.guard)
        if isinstance(arm.body, n.Block):
            return self.block(arm.body)
        self.visit(arm.body)
        return False


def _matched_strings(arm: n.Arm) -> list[str] | None:
    """Return the string literals that an arm matches, or None if it also matches other values."""
    found = []
    for pattern in arm.patterns:
        if not isinstance(pattern, n.LiteralPattern) or not isinstance(pattern.value, n.Str):
            return None
        found.append(pattern.value.value)
    return found


def _bound_names(arm: n.Arm) -> list[str]:
    """Return the variables that an arm's patterns bind."""
    nodes = [*walk(pattern) for pattern in arm.patterns]
    names = [node.name for node in nodes if isinstance(node, n.Binding)]
    return names + [node.rest for node in nodes if isinstance(node, n.PrefixPattern)]
