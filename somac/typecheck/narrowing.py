"""Narrowing: what a condition or a write shows about values that may be `()`."""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable
from operator import eq, ge, gt, le, lt, ne

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.base.limits import TYPED_DEPTH
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.scopes import Scopes, Var
from . import model as t
from .declarations import Declarations
from .flow import PRESENT, Flow

_OPPOSITE = {"==": "!=", "!=": "=="}
_MIRRORED = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}
_TESTS = {"==": eq, "!=": ne, "<": lt, "<=": le, ">": gt, ">=": ge}


class Narrowing:
    """Records facts about the expressions of one body in its `Flow`.

    A fact is stored under the expression's path, which is equal for expressions that are written
    alike. A path contains the version of each variable, so an assignment ends the facts that
    depend on it.
    """

    def __init__(
        self,
        scopes: Scopes,
        flow: Flow,
        declarations: Declarations,
        type_of: Callable[[n.Node], t.Type],
    ) -> None:
        self._flow, self._scopes, self._type = flow, scopes, type_of
        self._declarations = declarations
        self._versions: Counter[Hashable] = Counter()
        self._conditions: dict[Var, tuple[n.Expr, Hashable]] = {}
        self._entries: defaultdict[Hashable, set[Hashable]] = defaultdict(set)  # by container
        self.tested: set[Var] = set()  # the variables that a test has narrowed somewhere

    def variable(self, node: n.Node) -> Var | None:
        """Return the variable that `node` is, if it is a plain name."""
        return self._scopes.var(node) if isinstance(node, n.Name) else None

    def invalidate(self, var: Var) -> None:
        """Forget the facts about a variable that has been assigned."""
        self._versions[var] += 1

    def delete(self, container: n.Node, key: n.Node) -> None:
        """Forget that `container` has `key`."""
        self._flow.set(self.entry(container, key), None)
        self._set_key_of(key, None)

    def forget_keys(self, slot: str) -> None:
        """Forget the tests of a slot's keys, as a deleted key may equal any of them."""
        for path in self._entries[slot, 0]:
            self._flow.set(path, None)

    def container(self, node: n.Node) -> Hashable:
        """Return what identifies a slot or Map in `Type.key_of`. Updates keep its keys."""
        return self.variable(node) or self.path(node)

    def name_condition(self, var: Var, value: n.Expr) -> None:
        """Let a test of `var` narrow like a test of `value`, as after `let known = u != ()`."""
        if var.writes == 1:
            self._conditions[var] = value, self.path(value)

    def path(self, node: n.Node, depth: int = 0) -> Hashable:
        """Return the key of the facts about an expression."""
        if isinstance(node, n.Name):
            owner = self._scopes.var(node) or node.name
            return owner, self._versions[owner]
        if depth > TYPED_DEPTH:
            return id(node)
        if isinstance(node, n.Field):
            return "entry", self.path(node.target, depth + 1), node.name
        if isinstance(node, n.Method) and node.name in ("get", n.INDEX) and node.args:
            return self.entry(node.target, node.args[0], depth + 1)
        if isinstance(node, n.Str) and literal_string(node) is not None:
            return node.value
        own = (getattr(node, name, None) for name in ("name", "op", "value"))
        label = tuple(part for part in own if isinstance(part, (str, int, float)))
        return type(node), label, *(self.path(child, depth + 1) for child in children(node))

    def entry(self, container: n.Node, key: n.Node, depth: int = 0) -> Hashable:
        """Return the path of `container.get(key)`."""
        return "entry", self.path(container, depth), self.path(key, depth)

    def holds(self, path: Hashable) -> bool:
        """Return whether a fact has been established on every way to this point."""
        return self._flow.get(path) is PRESENT

    def establish(self, path: Hashable) -> None:
        self._flow.set(path, PRESENT)
        if isinstance(path, tuple) and path[0] == "entry":
            self._entries[path[1]].add(path)

    def has_field(self, var: Var, name: str) -> bool:
        """Return whether `var.name` is known not to be `()`."""
        return self.holds(("entry", (var, self._versions[var]), name))

    def is_filled(self, items: n.Node) -> bool:
        """Return whether the length of a List has been tested."""
        return self.holds(("filled", self.path(items)))

    def set_present(self, node: n.Node) -> None:
        """Record that an expression is not `()`."""
        var = self.variable(node)
        known = self._flow.get(var)
        if var is not None and known is not None:
            if known.absence:
                self.tested.add(var)
            self._flow.set(var, known.present)
        elif isinstance(node, n.Match) and node.sugar:  # `x?.name`
            self.set_present(node.subject)
            access = node.arms[-1].body
            if isinstance(access, n.Field) and isinstance(access.target, n.Name):
                self.establish(("entry", self.path(node.subject), access.name))
        elif var is None:
            self.establish(self.path(node))

    def forget(self, node: n.Node) -> None:
        """Make a variable dynamic."""
        if (var := self.variable(node)) is not None:
            self.tested.add(var)
            self._flow.set(var, t.ANY)

    def assume(self, condition: n.Node, truth: bool, depth: int = 0) -> None:
        """Record what follows if `condition` has the value `truth`."""
        if depth > TYPED_DEPTH:
            return
        match condition:
            case n.Not(operand) | n.Unary("!", operand):
                self.assume(operand, not truth, depth + 1)
            case n.Binary("&&" | "||" as op, left, right):
                if truth == (op == "&&"):
                    for item in (left, right):
                        self.assume(item, truth, depth + 1)
            case n.Binary("==" | "!=" | "<" | "<=" | ">" | ">=" as op, left, right):
                self._compared(left, op, right, truth)
                self._compared(right, _MIRRORED.get(op, op), left, truth)
            case n.Method(target, "has", (key,)):
                self._contains(target, key, truth)
            case n.Call("contains", (target, key)):
                self._contains(target, key, truth)
            case n.Call("type_of", (tested, *_)):
                self.forget(tested)
            case _:
                self._tested(condition, truth)
                if isinstance(condition, n.Call):
                    for argument in condition.args:
                        self._passed_to_predicate(self.variable(argument))

    def _passed_to_predicate(self, var: Var | None) -> None:
        """Trust `if exists(x)` to test a value whose type does not require a test."""
        known = self._flow.get(var)
        if known is not None and known.cause and known.absence is not t.Absence.CHECKED:
            self._flow.set(var, known._replace(cause=0))

    def _tested(self, condition: n.Node, truth: bool) -> None:
        var = self.variable(condition)
        if var in self._conditions:  # with little depth left, as such names can form a chain
            value, path = self._conditions[var]
            if path == self.path(value):
                self.assume(value, truth, TYPED_DEPTH - 2)
        elif truth:
            self.set_present(condition)
            self.establish(("filled", self.path(condition)))

    def _contains(self, container: n.Node, key: n.Node, truth: bool) -> None:
        owner = self._type(container)
        fields = self._declarations.fields(owner) or {}
        value = fields.get(literal_string(key) or "", owner.element)
        if truth and not value.absence:
            self.establish(self.entry(container, key))
            if self.variable(container):
                self._set_key_of(key, self.container(container))

    def _set_key_of(self, key: n.Node, container: Hashable) -> None:
        var = self.variable(key)
        known = self._flow.get(var)
        if known is not None and known.kind in ("String", "List", "Int", "Variant"):
            self._flow.set(var, known._replace(key_of=container))

    def _compared(self, value: n.Expr, op: str, other: n.Expr, truth: bool) -> None:
        holds = op if truth else _OPPOSITE.get(op)
        name, args = _call_parts(value)
        if name == "type_of" and args:
            self.forget(args[0])
            if (holds == "==") != (literal_string(other) == "Unit"):
                self.set_present(args[0])
        elif name == "len" and args:
            if not _may_be_zero(op, other, truth):
                self.establish(("filled", self.path(args[0])))
        elif isinstance(other, n.ListLit) and not other.items:
            if holds == "!=":
                self.establish(("filled", self.path(value)))
        elif isinstance(other, n.Unit):
            if holds == "!=":
                self.set_present(value)
            elif holds == "==" and isinstance(value, n.Field) and value.name == "error":
                self._succeeded(value.target)
        elif isinstance(value, n.Binary) and value.op == "??":
            if holds in ("!=", "<", ">") and value.right == other:
                self.set_present(value.left)
        elif holds not in (None, "!=") and (holds != "==" or self._is_present(other)):
            self.set_present(value)  # `()` is neither less nor greater than anything

    def _succeeded(self, outcome: n.Expr) -> None:
        """Record that a result has no `error`, so that it has its other fields."""
        var = self.variable(outcome)
        known = self._flow.get(var)
        if known is None:
            return
        value = (known.fields or {}).get("value")
        if known.members:
            self._flow.set(var, known.only(lambda one: not always_fails(one)))
        elif value is not None and value.absence is t.Absence.UNCHECKED:
            self.establish(("entry", self.path(outcome), "value"))

    def _is_present(self, node: n.Expr) -> bool:
        known = self._flow.get(self.variable(node))
        if known is not None:
            return not known.absence and known.kind != "Unit" and not known.dynamic
        return type(node) in n.SCALAR_LITERAL_TYPES


def always_fails(outcome: t.Type) -> bool:
    """Return whether a type is that of a Map whose `error` is never `()`."""
    error = (outcome.fields or {}).get("error", t.UNIT)
    return not error.absence and error.kind not in ("Unit", "Any")


def _may_be_zero(op: str, other: n.Expr, truth: bool) -> bool:
    """Return whether `length op other` may have the value `truth` for an empty List."""
    return not isinstance(other, n.Int) or _TESTS[op](0, other.value) == truth


def _call_parts(node: n.Expr) -> tuple[str, tuple[n.Expr, ...]]:
    """Return the name and arguments of `f(x)`, `x.f` or `x.f()`."""
    if isinstance(node, n.Call):
        return node.name, node.args
    if isinstance(node, n.Field | n.Method):
        return node.name, (node.target,)
    return "", ()
