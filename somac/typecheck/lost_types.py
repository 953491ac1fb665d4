"""Finds the operations that behave differently because a value's type was lost on the way.

    on _page<T>(rows: List<T>) { rows |> sort_by("sku") }     // "9", "10", though `sku` is a String

A body that loses a type is checked again with exact types: those of `exact_rules.py`, those of
each call of a stored lambda, and for a generic handler those of each call's arguments. Where the
generated code would then be another, the program gets a warning and keeps its meaning.

A second search follows values and lambdas through declarations such as `Any` and `List<Map>`. It is
separate because code with those may read fields that only some of its values have.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from copy import copy

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.program import Program
from ..frontend.source import Span
from ..resolve.bodies import Body
from . import model as t
from .body_checker import BodyChecker
from .context import BodyContext, quoted
from .conversions import Action
from .declarations import Declarations
from .exact_rules import NODES_WITH_RULES, exact_type
from .findings import FIELD, RESETTING_PATCH, UNTYPED_WIRE, NodeFacts, Trap
from .generics import bound_types, exact_result, has_int_key_variable
from .members import POSITIONAL_INDEX
from .model import Type
from .operators import compared_enums, time_function
from .orders import KEYED, has_typed_items, named_fields
from .program_types import ProgramTypes, infer

LOST_TYPE = "A467"

_Calling = n.Call | n.Later | n.Emit
_DEFERRED = (n.Later, n.Emit)
_CALLS_MAX = 64  # lists of argument types for which one handler is checked
_UNNAMED = "is sent without its wire names"
_WITHOUT_CONVERSION = {
    Action.INT_KEYS: "is listed with String keys",
    Action.COMPARE: "differs from a record that only lacks its optional fields",
    Action.COMPLETE: "keeps the duplicates that only lack a record's optional fields",
    Action.PATCH: "replaces nested records instead of merging",
    Action.LOWERCASE: "is a case-sensitive header name",
    **dict.fromkeys((Action.RENAME, Action.SIGNAL, Action.RESPOND), _UNNAMED),
}
"""What happens to a value that lacks a conversion. The other conversions change no result."""


def lost_types(program: Program) -> list[Trap]:
    """Return a warning for each operation whose result depends on a type that was lost."""
    types = infer(program.sequential or program)  # a type that is lost stays lost across a step
    if not types.are_enforced:
        return []
    warnings = _Search(types).run()
    for node, warning in _ValueSearch(types).run().items():
        warnings.setdefault(node, warning)
    return list(warnings.values())


class _BoundDeclarations(Declarations):
    """The declarations in which the type parameters of a handler stand for the types of a call."""

    def __init__(self, program: Program, bound: Mapping[str, Type]) -> None:
        self._bound = bound
        super().__init__(program)

    def type(self, ref: n.TypeRef | None) -> Type:
        if has_int_key_variable(ref, self._bound):
            return super().type(ref)._replace(key=t.INT)
        if ref is None or not ref.variable or ref.variable not in self._bound:
            return super().type(ref)
        kind = self._bound[ref.variable]
        return kind.optional() if ref.optional and not kind.dynamic else kind


class _ExactChecker(BodyChecker):
    """`all_facts` has the facts of the body, and those of each call of a stored lambda."""

    def __init__(self, context: BodyContext, search: _Search) -> None:
        super().__init__(context)
        self._search = search
        self.all_facts = {context.facts: None}

    def infer(self, node: n.Node) -> Type:
        context = self.context
        self.all_facts[context.facts] = None
        kind = super().infer(node)
        exact = self._call_result(node) if isinstance(node, _Calling) else None
        if isinstance(node, n.Call) and kind.kind != "Never":
            kind = self._declared_result(node, kind)
        if _is_inexact(kind):
            kind = exact or exact_type(context, node) or kind
        context.facts.types[id(node)] = kind
        return kind

    def _declared_result(self, node: n.Call, compiled: Type) -> Type:
        """Return the type of a call, with all type parameters of a declared result replaced."""
        callee = self.context.resolution.callee(self.context.body, node)
        if not (callee and callee.handler and _is_generic(callee) and callee.handler.returns):
            return compiled
        failures = [x for x in compiled.members if x.is_error or x.is_response]
        exact = t.join_all([exact_result(self.context, callee, node.args), *failures])
        return compiled if exact.dynamic else exact

    def _call_result(self, node: _Calling) -> Type | None:
        """Check the generic handlers that a node runs, and return an undeclared result's type."""
        context, result = self.context, None
        for callee in self._search.callees(context, node):
            result = self._search.instance(callee, bound_types(context, callee, node.args))
            result = None if context.declarations.result_ref(callee) else result
        return result


class _ValueChecker(_ExactChecker):
    """Gives a vaguely declared variable, parameter or result the type of its value."""

    def __init__(
        self, context: BodyContext, search: _ValueSearch, arguments: Sequence[Type], depth: int
    ) -> None:
        super().__init__(context, search)
        self._values, self._arguments = search, arguments
        self._depth = depth  # that of the caller, so that one limit bounds a chain of calls
        self._returned_values: list[Type] = []

    def run(self) -> Type:
        declared = super().run()
        self.flow.reachable = True  # for the lambdas that it returns
        value = _passed(t.join_all(self._returned_values))
        return declared if self._response else self.as_declared(declared, value)

    def as_declared(self, declared: Type, value: Type) -> Type:
        is_vague = t.has_untyped_part(declared) or declared.kind == "Lambda"
        return value if is_vague and not value.dynamic else declared

    def _parameters(self, handler: n.Handler) -> dict[str, Type]:
        declared = super()._parameters(handler)
        given = zip(declared.items(), self._arguments, strict=False)
        return declared | {name: self.as_declared(kind, value) for (name, kind), value in given}

    def _check_result(self, node: n.Node) -> None:
        super()._check_result(node)
        self._returned_values.append(self.context.type(node))

    def infer(self, node: n.Node) -> Type:
        kind = super().infer(node)
        if isinstance(node, n.Lambda):
            self._values.creators[kind.name] = self
        return kind

    def call_lambda(self, function: Type, argument: Type, tests: bool) -> Type:
        creator = self._values.creators.get(function.name, self)
        if creator is self or function.name in self._closures:
            return super().call_lambda(function, argument, tests)
        return _passed(creator.call_lambda(function, _passed(argument), tests))

    def _call_result(self, node: _Calling) -> Type | None:
        context, result = self.context, None
        for callee in self._values.callees(context, node):
            arguments = [_passed(context.type(argument)) for argument in node.args]
            bound = bound_types(context, callee, node.args) if _is_generic(callee) else {}
            result = self._values.call(callee, bound, arguments, self._depth + 1)
        return result if isinstance(node, n.Call) else None


def _passed(kind: Type) -> Type:
    """Return the type that a value has in another body. A lambda keeps its identity."""
    return kind if kind.kind == "Lambda" else t.detached(kind)


class _Search:
    def __init__(self, types: ProgramTypes) -> None:
        self._types = types
        self._signatures = copy(types.signatures)
        for name, facts in vars(types.signatures).items():  # checking a body adds to them
            if isinstance(facts, dict | set):
                setattr(self._signatures, name, copy(facts))
        self._instances: dict[tuple[int, str], Type | None] = {}
        self._active: set[int] = set()
        self._warnings: dict[int, Trap] = {}

    def run(self) -> dict[int, Trap]:
        """Return the warnings by the id of their node."""
        signatures, refined = self._signatures, set[int]()
        for body in (body for group in signatures.graph.components() for body in group):
            callees = signatures.graph.callees(body)
            is_affected = any(id(callee.root) in refined for callee in callees)
            if not body.native and (is_affected or self._loses_a_type(body)):
                result = self._check(self._checker(BodyContext(signatures, body, NodeFacts())))
                if _shown(result) != _shown(signatures.result(body)):
                    signatures.results[id(body.root)] = result
                    refined.add(id(body.root))
        return self._warnings

    def _checker(self, context: BodyContext) -> _ExactChecker:
        return _ExactChecker(context, self)

    def callees(self, context: BodyContext, node: n.Node) -> list[Body]:
        """Return the handlers that a node runs and that are checked for each call."""
        return list(filter(self._is_rechecked, _callees(context, node)))

    def _is_rechecked(self, body: Body) -> bool:
        return _is_generic(body)

    def _loses_a_type(self, body: Body) -> bool:
        context = BodyContext(self._types.signatures, body, self._types.facts)
        if any(map(self._is_rechecked, self._signatures.graph.callees(body))):
            return True
        nodes, may_accumulate = context.resolution.nodes(body), False
        for node in nodes:
            if type(node) in _DEFERRED and self.callees(context, node):
                return True
            if type(node) is n.Lambda and context.type(node).name:  # it is not applied on the spot
                return True
            if type(node) in NODES_WITH_RULES and _is_inexact(kind := context.type(node)):
                exact = exact_type(context, node)
                if exact is not None and _shown(exact) != _shown(kind):
                    return True
                may_accumulate |= exact is not None and type(node) is n.Call
        # An accumulator's type is already lost when its last pass types the operands.
        return may_accumulate and any(map(_is_loop, nodes))

    def instance(self, callee: Body, bound: Mapping[str, Type]) -> Type | None:
        """Check a generic handler for the types of one call, and return the type of its result."""
        key = id(callee.root), str(sorted((name, str(kind)) for name, kind in bound.items()))
        if key not in self._instances and id(callee.root) not in self._active:
            self._active.add(id(callee.root))
            self._instances[key] = self._check(self._checker(self._context(callee, bound)), bound)
            self._active.remove(id(callee.root))
        return self._instances.get(key)

    def _context(self, callee: Body, bound: Mapping[str, Type]) -> BodyContext:
        signatures = copy(self._signatures)
        if bound:
            signatures.declarations = _BoundDeclarations(signatures.program, bound)
        return BodyContext(signatures, callee, NodeFacts())

    def _check(self, checker: _ExactChecker, bound: Mapping[str, Type] | None = None) -> Type:
        result, body = checker.run(), checker.context.body
        if not body.is_test:  # a test only shows how generic handlers are called
            self._report(checker, *_explanation(body, bound))
        return result

    def _report(self, checker: _ExactChecker, cause: str, fix: str) -> None:
        for node, effect in self._differences(checker):
            trap = Trap(LOST_TYPE, node, t.ANY, f"{effect}, because {cause}", fix)
            self._warnings.setdefault(id(node), trap)
        for facts in checker.all_facts:
            for key, traps in facts.traps.items():
                if POSITIONAL_INDEX in traps.keys() - self._types.facts.traps.get(key, {}).keys():
                    self._warnings[key] = traps[POSITIONAL_INDEX]._replace(edits=())

    def _missing_fields(self, context: BodyContext) -> dict[Span, str]:
        return {x.span: x.message for x in context.mismatches if x.kind == FIELD}

    def _differences(self, checker: _ExactChecker) -> Iterator[tuple[n.Node, str]]:
        """Yield each node that exact types would compile differently, and what it does now."""
        context, compiled = checker.context, self._types.facts
        body, misspelt = context.body, self._missing_fields(context)
        reports_names = self._reports_wire_names(body)
        for node in walk(body.root):
            if node.site in misspelt:
                yield node, f"{misspelt.pop(node.site)}, and reading it gives `()`"
            for facts in (facts for facts in checker.all_facts if id(node) in facts.types):
                missing = _decisions(context, facts, node) - _decisions(context, compiled, node)
                for effect in sorted({effect for effect, _ in missing}):
                    if reports_names or not effect.endswith(_UNNAMED):
                        yield node, effect
        exact, sent = (
            context.declarations.layouts.renamings(signatures.layouts.get(id(body.root), ""))
            for signatures in (context.signatures, self._types.signatures)
        )
        is_renamed = not exact <= sent
        if reports_names and is_renamed and body.handler and body.handler.routes:
            yield body.handler, f"the result of '{body.name}' {_UNNAMED}"

    def _reports_wire_names(self, body: Body) -> bool:
        """Return whether the wire names that a body loses are neither restored nor reported."""
        types = self._types
        if _is_generic(body):  # its callers name the body of a `Response<T>`, or get a warning
            is_restored = body.handler is not None and body.handler.response is not None
            return not (is_restored or id(body.root) in types.signatures.sending)
        return not any(UNTYPED_WIRE in types.facts.traps.get(id(x), ()) for x in walk(body.root))


class _ValueSearch(_Search):
    """Follows values through vague declarations. `creators` has the checker of each lambda."""

    def __init__(self, types: ProgramTypes) -> None:
        super().__init__(types)
        self.creators: dict[str, _ValueChecker] = {}
        self._checkers: list[_ExactChecker] = []
        self._calls: dict[int, dict[tuple[object, ...], Type]] = {}
        self._reported = {code for traps in types.facts.traps.values() for code in traps}

    def run(self) -> dict[int, Trap]:
        bodies = self._signatures.graph.bodies
        if not any(self._is_rechecked(x) or self._hides_a_value(x) for x in bodies):
            return {}
        super().run()
        cause = "its type was lost in a declaration such as `Any` or `Map`, or in a lambda"
        fix = "declare the type, as in `rows: List<Row>`, and call a handler in place of a lambda"
        for checker in self._checkers:  # only now have all calls of its lambdas been seen
            if not checker.context.body.is_test:
                self._report(checker, cause, fix)
        return self._warnings

    def _checker(self, context: BodyContext) -> _ExactChecker:
        return _ValueChecker(context, self, (), 0)

    def _check(self, checker: _ExactChecker, bound: Mapping[str, Type] | None = None) -> Type:
        self._checkers.append(checker)
        return checker.run()

    def callees(self, context: BodyContext, node: n.Node) -> list[Body]:
        if context.body.is_test:  # its literals stand for untyped data
            return []
        return super().callees(context, node)

    def _is_rechecked(self, body: Body) -> bool:
        if body.handler is None or body.native:
            return False
        return any(map(t.has_untyped_part, self._types.declarations.accepted(body.handler)))

    def _hides_a_value(self, body: Body) -> bool:
        """Return whether a body declares a variable or result vaguely, or returns a lambda."""
        declarations = self._types.declarations
        nodes = self._signatures.graph.resolution.nodes(body)
        refs = [declarations.result_ref(body), *[x.type for x in nodes if isinstance(x, n.Let)]]
        is_vague = any(t.has_untyped_part(declarations.type(ref)) for ref in refs if ref)
        return is_vague or self._types.result(body).kind == "Lambda"

    def _loses_a_type(self, body: Body) -> bool:
        return not body.is_test and (self._hides_a_value(body) or super()._loses_a_type(body))

    def call(
        self, callee: Body, bound: Mapping[str, Type], arguments: Sequence[Type], depth: int
    ) -> Type | None:
        """Check a handler for the arguments of one call, and return the type of its result."""
        root, calls = id(callee.root), self._calls.setdefault(id(callee.root), {})
        key = tuple((_shown(kind), self.creators.get(kind.name)) for kind in arguments)
        if key not in calls and root not in self._active and len(calls) < _CALLS_MAX:
            self._active.add(root)
            context = self._context(callee, bound)
            calls[key] = self._check(_ValueChecker(context, self, arguments, depth))
            self._active.remove(root)
        return calls.get(key)

    def _missing_fields(self, context: BodyContext) -> dict[Span, str]:
        return {}

    def _reports_wire_names(self, body: Body) -> bool:
        return UNTYPED_WIRE not in self._reported and super()._reports_wire_names(body)

    def _differences(self, checker: _ExactChecker) -> Iterator[tuple[n.Node, str]]:
        """Leave out a lost patch if it has been reported where it was passed."""
        is_reported = RESETTING_PATCH in self._reported
        for node, effect in super()._differences(checker):
            if not (is_reported and effect.endswith(_WITHOUT_CONVERSION[Action.PATCH])):
                yield node, effect


def _is_inexact(kind: Type) -> bool:
    return bool(kind.members) or t.has_untyped_part(kind)


def _is_loop(node: n.Node) -> bool:
    return isinstance(node, n.For | n.While) or (isinstance(node, n.Call) and node.name == "reduce")


def _shown(kind: Type) -> tuple[str, str, str, str]:
    """Return what tells two types apart here: the text, the items, the keys and the lambda."""
    return str(kind), str(kind.element), str(kind.key), kind.name


def _callees(context: BodyContext, node: n.Node) -> list[Body]:
    """Return the handlers that a call, a `later` or an `emit` runs."""
    resolution, body = context.resolution, context.body
    callees = [resolution.callee(body, node)]
    if isinstance(node, n.Emit):
        callees = list(resolution.receivers(body.cell, node.name))
    elif isinstance(node, n.Later):
        callees = [resolution.handler(body.cell, node.name)]
    return [callee for callee in callees if callee]


def _is_generic(body: Body) -> bool:
    return bool(body.handler and body.handler.type_params)


def _explanation(body: Body, bound: Mapping[str, Type] | None) -> tuple[str, str]:
    """Return why a type is unknown, and how to supply it."""
    if not bound:
        fix = "declare the type where it is lost, as in `let rows: List<Row> = …`"
        return "its type was lost on the way here", fix
    listed = " and ".join(f"{name} is {kind}" for name, kind in bound.items())
    fix = f"declare the type in place of `{next(iter(bound))}`, or do this in the caller"
    return f"the generic '{body.name}' does not know that {listed}", fix


def _decisions(context: BodyContext, facts: NodeFacts, node: n.Node) -> set[tuple[str, str]]:
    """Return each decision of the types about a node, as what happens without it and a detail."""
    decided = {(effect, "") for effect in _typed_operations(context, facts, node)}
    for conversions in (facts.first_conversions, facts.conversions, facts.last_conversions):
        how = conversions.get(id(node))
        if how is not None and how.action in _WITHOUT_CONVERSION:
            effect, details = _WITHOUT_CONVERSION[how.action], [str(how.layout)]
            if effect == _UNNAMED:  # two layouts may say the same in different forms
                details = list(map(str, context.declarations.layouts.renamings(how.layout)))
            decided |= {(f"`{quoted(node)}` {effect}", detail) for detail in details}
    return decided


def _typed_operations(context: BodyContext, facts: NodeFacts, node: n.Node) -> Iterator[str]:
    def type_of(operand: n.Node) -> Type:
        return facts.types.get(id(operand), t.ANY)

    if isinstance(node, n.Binary | n.Assign):
        sides = [type_of(side) for side in children(node) if isinstance(side, n.Expr)]
        sides = (
            sides if isinstance(node, n.Binary) else [facts.operands.get(id(node), t.ANY), *sides]
        )
        if time_function(node.op.removesuffix("="), *sides):
            yield f"`{node.op}` takes a time for a String"
        if compared_enums(node.op, *sides):
            yield f"`{node.op}` cannot order these variants"
    elif isinstance(node, n.Call) and node.args and context.resolution.builtin(context.body, node):
        rows, *keys = node.args
        if node.name == "sort" and has_typed_items(type_of(rows)):
            yield "`sort` orders variants and Lists as untyped data"
        fields = named_fields(context.declarations, rows, keys, type_of)
        for name, field in fields.items() if node.name in KEYED else ():
            if _depends_on_type(node.name, field):
                yield f'`{node.name}` treats "{name}" as untyped data instead of {field}'


def _depends_on_type(builtin: str, field: Type) -> bool:
    """Return whether a builtin gives another result for a field if it knows the field's type."""
    if builtin == "agg":
        return True
    return builtin in ("sort_by", "min_by", "max_by") and field.kind not in t.NUMBERS
