"""Finds the few Strings that an expression can be, such as a sort column from a fixed list.

require contains(["at", "total", "best"], column) else 422 "unknown column"
if column == "best" { … } else { rows |> sort_by(column) }      →      "at" or "total"
"""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from somart.core.model.index_spec import CASE_CHANGES

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..resolve.annotations.routes import is_redraw_handler
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from .code import Code

_ALTERNATIVES = re.compile(r"\^\((?:\?:)?([\w|-]+)\)\$")
_HELPERS_MAX = 3  # the calls through which a value is followed
_EXITS = (n.Return, n.Require, n.Break, n.Continue)


class Choices(NamedTuple):
    """The Strings that an expression can be.

    If it `is_complete`, there are no others than `values`. A test that is not understood may rule
    out the `doubtful` ones among them.
    """

    values: tuple[str, ...] = ()
    is_complete: bool = False
    doubtful: frozenset[str] = frozenset()


_UNKNOWN = Choices()


class _Test(NamedTuple):
    """A condition, with its outcome. With `arms`, it says whether one of them matches `node`."""

    node: n.Node
    holds: bool
    arms: tuple[n.Arm, ...] = ()


def string_choices(code: Code, body: Body, node: n.Node) -> Choices:
    """Return the values that `node` can have where it is evaluated."""
    return _Finder(code, body, _HELPERS_MAX).choices(node)


def is_listed(code: Code, body: Body, node: n.Node) -> bool:
    """Return whether `node` has few choices, at least where the program itself calls its helper."""
    if string_choices(code, body, node).is_complete:
        return True
    var = code.variable(body, node) if isinstance(node, n.Name) else None
    if var is None or var.origin != "param" or var.writes != 1 or not body.name.startswith("_"):
        return False
    if body.handler is not None and is_redraw_handler(code.program, body.handler):
        return False
    position = body.params.index(var.name)
    return all(
        edge.kind == "call"
        and position < len(edge.args)
        and string_choices(code, edge.caller, edge.args[position]).is_complete
        for edge in code.graph.callers(body)
    )


def _known(values: Iterable[str]) -> Choices:
    return Choices(tuple(dict.fromkeys(values)), is_complete=True)


def _either(branches: Iterable[Choices]) -> Choices:
    listed = list(branches)
    values = dict.fromkeys(*branch.values for branch in listed)
    certain = {value for x in listed for value in x.values if value not in x.doubtful}
    is_complete = all(branch.is_complete for branch in listed)
    return Choices(tuple(values), is_complete, frozenset(values.keys() - certain))


class _Finder:
    """Follows values back through one body. It may enter `depth` more helpers or callers."""

    def __init__(self, code: Code, body: Body, depth: int) -> None:
        self._code, self._body, self._depth = code, body, depth
        self._nodes = code.resolution.nodes(body)
        self._parents = {id(child): node for node in self._nodes for child in children(node)}

    def choices(self, node: n.Node) -> Choices:
        """Return the values of an expression, or of the last statement of a block."""
        if self._code.types.of(node).kind == "Never":
            return _known(())
        match node:
            case n.Str() if (value := literal_string(node)) is not None:
                return _known([value])
            case n.Str(parts=(n.Hole(expr=inner),)) if inner is not None:
                return self._printed(inner)
            case n.Unit():
                return _known(())  # a `??` or a test removes it before it is used as a String
            case n.Block((*_, last)) | n.ExprStmt(last):
                return self.choices(last)
            case n.If(_, then, otherwise) if otherwise:
                return _either(map(self.choices, (then, otherwise)))
            case n.Match(_, arms):
                return _either(self.choices(arm.body) for arm in arms)
            case n.Binary("??", value_node, default):
                return _either(map(self.choices, (value_node, default)))
            case n.Method(collection, n.INDEX | "get", (_,)):
                return self._items(collection, of_maps=True)
            case n.Name() | n.Field():
                return self._narrowed(node, self._unnarrowed(node))
            case n.Call():
                return self._result(node)
        return _UNKNOWN

    # --- where values come from -------------------------------------------------------------------

    def _unnarrowed(self, node: n.Name | n.Field) -> Choices:
        """Return the values that a variable or a field is given, before any test."""
        if isinstance(node, n.Field):
            owner = self._code.types.of(node.target)
            record = self._code.program.records.get(owner.name)
            fields = {field.name: field for field in record.fields} if record else {}
            if node.name not in fields:
                return _UNKNOWN
            # A spread may replace the field without validating it.
            return self._declared(fields[node.name])._replace(is_complete=False)
        var = self._code.variable(self._body, node)
        if var is None or var.writes != 1:
            return _UNKNOWN
        if definition := self._code.definition(self._body, var):
            return self.choices(definition)
        if var.origin == "param":
            return self._parameter(var.name)
        for loop in self._nodes:
            if isinstance(loop, n.For) and self._code.variable(self._body, loop) is var:
                return self._items(loop.iterable, of_maps=False)
        return _UNKNOWN

    def _declared(self, param: n.Param) -> Choices:
        """Return the alternatives of a `pattern("^(a|b)$")`, or else the default."""
        for constraint in param.type.constraints:
            pattern = constraint.args[0] if constraint.name == "pattern" else None
            if isinstance(pattern, n.Str) and (listed := _ALTERNATIVES.fullmatch(pattern.value)):
                return _known(listed[1].split("|"))
        default = param.default
        return Choices((default.value,)) if isinstance(default, n.Str) else _UNKNOWN

    def _parameter(self, name: str) -> Choices:
        params = self._body.handler.params if self._body.handler else ()
        position = next((at for at, param in enumerate(params) if param.name == name), None)
        if position is None:
            return _UNKNOWN
        declared = self._declared(params[position])
        if declared.is_complete or not self._depth:
            return declared
        passed = [
            _Finder(self._code, edge.caller, self._depth - 1).choices(edge.args[position])
            for edge in self._code.graph.callers(self._body)
            if edge.kind == "call" and position < len(edge.args)
        ]
        return _either([declared, *passed])

    def _items(self, collection: n.Expr, of_maps: bool) -> Choices:
        """Return the items of a literal List, or with `of_maps` also the values of a Map."""
        literal = self._literal(collection)
        if isinstance(literal, n.ListLit):
            return _either(map(self.choices, literal.items))
        if of_maps and isinstance(literal, n.MapLit):
            return _either(map(self.choices, literal.args[1::2]))
        return _UNKNOWN

    def _literal(self, node: n.Expr) -> n.Expr:
        var = self._code.variable(self._body, node) if isinstance(node, n.Name) else None
        return self._code.definition(self._body, var) or node

    def _printed(self, node: n.Expr) -> Choices:
        """Return the values of `to_string(node)`. A variant prints as its name."""
        kind = self._code.types.of(node)
        if kind.kind == "String" and not kind.absence:
            return self.choices(node)
        variants = self._code.program.sums.get(kind.name, {}) if kind.kind == "Variant" else {}
        if not variants or kind.absence or any(x.shape != "unit" for x in variants.values()):
            return _UNKNOWN
        return self._narrowed(node, _known(name.rpartition(".")[2] for name in variants))

    def _result(self, call: n.Call) -> Choices:
        name, args = self._code.builtin(self._body, call)
        if name == "to_string":
            return self._printed(args[0])
        if change := CASE_CHANGES.get(name):
            given = self.choices(args[0])
            values = tuple(dict.fromkeys(map(change, given.values)))
            return Choices(values, given.is_complete, frozenset(map(change, given.doubtful)))
        helper, _ = self._code.helper(self._body, call)
        if helper is None or not self._depth:
            return _UNKNOWN
        inner = _Finder(self._code, helper, depth=0)  # its other callers say nothing about this one
        returned = [node.value for node in inner._nodes if isinstance(node, n.Return)]
        return _either(map(inner.choices, (*returned, helper.root)))

    # --- tests ------------------------------------------------------------------------------------

    def _narrowed(self, node: n.Node, choices: Choices) -> Choices:
        """Return those of a variable's `choices` that pass the tests on the way to `node`."""
        is_doubtful = False
        excluded = set[str]()
        for test in (*_conjuncts(whole) for whole in self._tests(node)):
            listed = self._listed(node, test)
            if listed is None:
                is_doubtful |= self._mentions(test.node, node)
            elif not test.holds:
                excluded.update(listed)
            elif choices.is_complete:
                excluded.update(value for value in choices.values if value not in listed)
            else:
                choices = _known(listed)
        values = tuple(value for value in choices.values if value not in excluded)
        doubtful = frozenset(values) if is_doubtful else choices.doubtful
        return Choices(values, choices.is_complete, doubtful)

    def _mentions(self, test: n.Node, node: n.Node) -> bool:
        """Return whether a test reads `node`, itself or through a variable such as `is_best`."""
        definitions = [self._literal(name) for name in walk(test) if isinstance(name, n.Name)]
        return any(self._is_same(node, x) for part in (test, *definitions) for x in walk(part))

    def _tests(self, node: n.Node) -> Iterator[_Test]:
        """Yield the tests whose outcome is known whenever `node` is evaluated."""
        while (parent := self._parents.get(id(node))) is not None:
            match parent:
                case n.If(condition) if node is not condition:
                    yield _Test(condition, holds=node is parent.then)
                case n.Binary("&&" | "||" as op, left, right) if node is right:
                    yield _Test(left, holds=op == "&&")
                case n.Arm(guard=guard) if guard is not None and node is parent.body:
                    yield _Test(guard, holds=True)
                case n.Match(subject, arms) if isinstance(node, n.Arm):
                    yield _Test(subject, True, (node,))
                    for earlier in arms[: [id(arm) for arm in arms].index(id(node))]:
                        if earlier.guard is None:
                            yield _Test(subject, False, (earlier,))
                        else:
                            yield _Test(parent, holds=True)  # which is not understood
                case n.Block(statements):
                    for earlier_statement in statements:
                        if earlier_statement is node:
                            break
                        yield from self._passed(earlier_statement)
            node = parent

    def _passed(self, statement: n.Stmt) -> Iterator[_Test]:
        """Yield what a statement has tested if the next one runs."""
        match statement:
            case n.Require(condition) | n.Ensure(condition):
                yield _Test(condition, holds=True)
            case n.If(condition, then, None) if self._code.types.of(then).kind == "Never":
                yield _Test(condition, holds=False)
            case _ if any(isinstance(inner, _EXITS) for inner in walk(statement)):
                yield _Test(statement, holds=True)  # which is not understood

    def _listed(self, node: n.Node, test: _Test) -> list[str] | None:
        """Return the values of `node` for which a condition is true, or None if unknown."""
        values: Iterable[n.Node | None] = (None,)
        match test.node:
            case subject if test.arms:
                if self._is_same(node, subject):
                    patterns = (*arm.patterns for arm in test.arms)
                    values = [x.value if type(x) is n.LiteralPattern else None for x in patterns]
            case n.Binary("||", left, right):
                first, second = (self._listed(node, _Test(side, True)) for side in (left, right))
                return None if first is None or second is None else first + second
            case n.Binary("==", left, right) if self._is_same(node, left):
                values = (right,)
            case n.Binary("==", left, right) if self._is_same(node, right):
                values = (left,)
            case n.Call(_, (items, item)) if self._is_same(node, item):
                literal = self._literal(items)
                is_contains = self._code.builtin(self._body, test.node)[0] == "contains"
                if is_contains and isinstance(literal, n.ListLit):
                    values = literal.items
        strings = [value and literal_string(value) for value in values if value != n.Unit()]
        return None if None in strings else [string or "" for string in strings]

    def _is_same(self, left: n.Node, right: n.Node) -> bool:
        """Return whether both nodes are one variable that is never assigned, or one field of it."""
        if isinstance(left, n.Field) and isinstance(right, n.Field):
            return left.name == right.name and self._is_same(left.target, right.target)
        if not (isinstance(left, n.Name) and isinstance(right, n.Name)):
            return False
        var = self._code.variable(self._body, left)
        return var is not None and var.writes == 1 and var is self._code.variable(self._body, right)


def _conjuncts(test: _Test) -> Iterator[_Test]:
    """Yield the simplest tests that all follow from one, without `!` and `!=`."""
    match test.node:
        case _ if test.arms:
            patterns = test.arms[0].patterns
            if not any(isinstance(pattern, n.Wildcard | n.Binding) for pattern in patterns):
                yield test
        case n.Not(operand) | n.Unary("!", operand):
            yield from _conjuncts(_Test(operand, not test.holds))
        case n.Binary("!=", left, right):
            yield _Test(n.Binary("==", left, right), not test.holds)
        case n.Binary(op, left, right) if op == ("&&" if test.holds else "||"):
            yield from _conjuncts(_Test(left, test.holds))
            yield from _conjuncts(_Test(right, test.holds))
        case _:
            yield test
