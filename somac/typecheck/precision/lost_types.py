"""Finds the operations that behave differently because a value's type was lost on the way.

    on _page<T>(rows: List<T>) { rows |> sort_by("sku") }     // "9", "10", though `sku` is a String

A body that loses a type is checked again with exact types: those of `exact_rules.py`, those of
each call of a stored lambda, and for a generic handler those of each call's arguments. Where the
generated code would then be another, the program gets an error.

A second search follows values and lambdas through declarations such as `Any` and `List<Map>`. It is
separate because code with those may read fields that only some of its values have. It is
repeated for the types in `written_types.py`. At a limit, `cut_offs.py` finds what is inconclusive.
Where typed values meet untyped data, another search follows them as `mixed_types.py` describes.
"""

from __future__ import annotations

from collections.abc import Container, Hashable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.base.limits import LOOP_PASSES
from ...frontend.catalogue.builtins import has_trait
from ...frontend.program import Program, per_program
from ...frontend.source import Span
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.jobs import JobCall, job_calls
from .. import model as t
from ..body_checker import BodyChecker
from ..context import BodyContext, quoted
from ..conversions import COMPUTED_NAMES, Action
from ..declarations import Declarations
from ..findings import FIELD, RESETTING_PATCH, UNTYPED_WIRE, NodeFacts, Trap
from ..model import Type
from ..program_types import ProgramTypes, infer_sequentially
from ..rules.generics import bound_types, exact_result, has_int_key_variable
from ..rules.members import POSITIONAL_INDEX
from ..rules.operators import compared_enums, time_function
from ..rules.orders import KEYED, has_typed_items, named_fields
from ..uses.written_types import Written, WrittenTypes, slot_lookup
from .cut_offs import CutOffs, depends_on_untyped_values, inherited, marked
from .exact_rules import exact_type, nodes_with_rules, tuple_with_items
from .lost_conversions import TO_TYPE, CompiledUses, unconverted_record
from .mixed_types import mixes_types, typed_part
from .stored_reads import stored_reads

LOST_TYPE = "A467"
_UNCHECKED_NAME = "is accepted even if no field has that name"

_Calling = n.Call | n.Later | n.Emit
_Callee = tuple[Body, Sequence[n.Expr]]  # with its arguments
_DEFERRED = (n.Later, n.Emit)
_CALLS_MAX = 64  # lists of argument types for which one handler is checked
_RECURSION_MAX = 3  # such lists that are checked inside each other
_RENAMING = (Action.RENAME, Action.SIGNAL, Action.RESPOND)
_UNNAMED = "is sent without its wire names"
_WITHOUT_CONVERSION = {
    Action.INT_KEYS: "is listed with String keys",
    Action.COMPARE: "differs from a record that only lacks its optional fields",
    Action.COMPLETE: "keeps the duplicates that only lack a record's optional fields",
    Action.PATCH: "replaces nested records instead of merging",
    Action.LOWERCASE: "is a case-sensitive header name",
    **dict.fromkeys(_RENAMING, _UNNAMED),
}
"""What happens to a value that lacks a conversion, if there is more to say than that."""


class _Effect(Frozen):
    """What happens at a node whose type is lost, and the conversion that it `lacks`, if any."""

    text: str
    # Different conversions may have the same effect.
    lacks: Action | None = field(default=None, compare=False)
    is_unchecked_name: bool = False


def lost_types(program: Program) -> list[Trap]:
    """Return a finding for each operation whose result depends on a type that was lost."""
    types = infer_sequentially(program)  # a type that is lost stays lost across a step
    if types.mismatches:
        return []
    warnings: dict[int, Trap] = {}
    inconclusive: dict[int, Trap] = {}
    for body in types.signatures.graph.bodies:
        if isinstance(body.handler, n.Workflow):
            warnings |= stored_reads(
                BodyContext(types.signatures, body, types.facts), [types.facts]
            )
    for search in _searches(types):
        warnings, inconclusive = search.warnings | warnings, search.inconclusive | inconclusive
    return list((inconclusive | warnings).values())


def _searches(types: ProgramTypes) -> Iterator[Search]:
    """Yield each search after running it. What one finds to be written may call for another."""
    exact, values, writes = Search(types).run(), _ValueSearch(types).run(), WrittenTypes(types)
    yield from (exact, values)
    checkers = [*exact.checkers, *values.checkers]
    if mixing := _mixing_bodies(types, checkers):
        graph = types.signatures.graph
        roots = {id(body.root) for body in graph.reachable(graph.reaching(mixing))}
        mixed = _MixedSearch(types, mixing).run(roots)
        yield mixed
        checkers += mixed.checkers
    if not writes.has_targets:
        return
    rechecked = {id(checker.context.body.root) for checker in checkers}
    for body in (x for x in types.signatures.graph.bodies if id(x.root) not in rechecked):
        writes.collect(BodyContext(types.signatures, body, types.facts), [types.facts])
    assumed: dict[int, Written] = {}
    while True:
        for checker in checkers:
            writes.collect(checker.context, checker.all_facts)
        untried = writes.take_untried()
        if not untried or not (assumed or depends_on_untyped_values(types)):
            return
        assumed = assumed | untried
        bodies = types.signatures.graph.bodies
        readers = {id(x.root) for x in bodies if not writes.used_by(x).isdisjoint(untried)}
        search = _ReadSearch(types, assumed, readers).run()
        yield search
        checkers = search.checkers


def _mixing_bodies(types: ProgramTypes, checkers: Sequence[_ExactChecker]) -> list[Body]:
    """Return the bodies in which typed values meet untyped data, as compiled or in a search."""
    bodies = types.signatures.graph.bodies
    checked = [(BodyContext(types.signatures, body, types.facts), types.facts) for body in bodies]
    checked += [(checker.context, facts) for checker in checkers for facts in checker.all_facts]
    return [x.body for x, facts in checked if not x.body.is_test and mixes_types(x, facts.types)]


class Instance(NamedTuple):
    """A handler, with the types that a call gives its type parameters."""

    body: Body
    bound: Mapping[str, Type]

    @property
    def key(self) -> Hashable:
        types = frozenset((name, t.fingerprint(kind)) for name, kind in self.bound.items())
        return id(self.body.root), types


@dataclass
class _ActiveCall:
    """A call that is being checked, and the `result` that is assumed where it repeats itself."""

    root: int
    key: Hashable
    result: Type | None
    is_recursive: bool = False


class _BoundDeclarations(Declarations):
    """The declarations in which type parameters, untyped slots and fields have given types."""

    def __init__(
        self, program: Program, bound: Mapping[str, Type], written: Mapping[int, Written]
    ) -> None:
        self._bound, self._written = bound, written
        super().__init__(program)

    def type(self, ref: n.TypeRef | None) -> Type:
        if id(ref) in self._written:
            return self._written[id(ref)].type
        if has_int_key_variable(ref, self._bound):
            return super().type(ref)._replace(key=t.INT)
        if ref is None or not ref.variable or ref.variable not in self._bound:
            return super().type(ref)
        kind = self._bound[ref.variable]
        return kind.optional() if ref.optional and not kind.dynamic else kind


class _ExactChecker(BodyChecker):
    """`all_facts` has the facts of the body, and those of each call of a stored lambda."""

    def __init__(self, search: Search, instance: Instance, depth: int) -> None:
        super().__init__(search.context(instance))
        self._search, self.instance = search, instance
        self._depth = depth  # that of the caller, so that one limit bounds a chain of calls
        self.all_facts = {self.context.facts: None}
        self.generic_calls: dict[tuple[int, int], tuple[_Calling, Instance]] = {}

    def infer(self, node: n.Node) -> Type:
        context = self.context
        self.all_facts[context.facts] = None
        kind = super().infer(node)
        if id(node) in context.facts.too_deep:
            context.facts.types[id(node)] = kind
            return kind
        exact = self._call_result(node) if isinstance(node, _Calling) else None
        if isinstance(node, n.Call) and kind.kind != "Never":
            kind = self._declared_result(node, kind)
        if _is_inexact(kind):
            kind = exact or inherited(context, node, exact_type(context, node) or kind)
            self.flow.reachable &= exact is not t.NEVER
        kind = context.facts.types[id(node)] = tuple_with_items(kind) or kind
        return kind

    def facts_by_node(self) -> dict[int, list[NodeFacts]]:
        """Return the facts in which each node has a type."""
        by_node: dict[int, list[NodeFacts]] = {}
        for facts in self.all_facts:
            for node in facts.types:
                by_node.setdefault(node, []).append(facts)
        return by_node

    def _declared_result(self, node: n.Call, compiled: Type) -> Type:
        """Return the type of a call, with all type parameters of a declared result replaced."""
        callee = self.context.resolution.callee(self.context.body, node)
        if not (callee and callee.handler and _is_generic(callee) and callee.handler.returns):
            return compiled
        if (
            Instance(callee, bound_types(self.context, callee, node.args)).key
            == self._search.erased
        ):
            return compiled
        failures = [x for x in compiled.members if x.is_error or x.is_response]
        exact = t.join_all([exact_result(self.context, callee, node.args), *failures])
        return compiled if exact.dynamic else exact

    def _call_result(self, node: _Calling) -> Type | None:
        """Check the generic handlers that a node runs, and return an undeclared result's type."""
        context, result = self.context, None
        for callee, args in self._search.callees(context, node):
            instance = Instance(callee, bound_types(context, callee, args))
            self.generic_calls[id(node), id(callee.root)] = node, instance
            result = self._search.call(instance, (), self._depth + 1)
            result = None if context.declarations.result_ref(callee) else result
        return result if _has_one_callee(node) else None


class _ValueChecker(_ExactChecker):
    """Gives a vaguely declared variable, parameter or result the type of its value."""

    def __init__(
        self, search: _ValueSearch, instance: Instance, arguments: Sequence[Type], depth: int
    ) -> None:
        super().__init__(search, instance, depth)
        self._values, self._arguments = search, arguments
        self._returned_values: list[Type] = []

    def run(self) -> Type:
        declared = super().run()
        self.flow.reachable = True  # for the lambdas that it returns
        value = _passed(t.join_all(self._returned_values))
        return declared if self._response else self.as_declared(declared, value)

    def as_declared(self, declared: Type, value: Type) -> Type:
        is_vague = t.has_untyped_part(declared) or declared.kind == "Lambda"
        return value if is_vague and (value.is_cut_off or not value.dynamic) else declared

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
        elif lookup := slot_lookup(self.context, node):
            written = self._values.written.get(id(lookup[0].type))
            if written and not written.may_be_at(lookup[1]):
                kind = self.context.facts.types[id(node)] = t.ANY
            elif written and written.type.element.is_cut_off:
                kind = self.context.facts.types[id(node)] = t.CUT_OFF
        return kind

    def call_lambda(self, function: Type, argument: Type, tests: bool) -> Type:
        creator = self._values.creators.get(function.name, self)
        if creator is self or function.name in self._closures:
            return super().call_lambda(function, argument, tests)
        return _passed(creator.call_lambda(function, _passed(argument), tests))

    def _call_result(self, node: _Calling) -> Type | None:
        context, result = self.context, None
        for callee, args in self._values.callees(context, node):
            arguments = [_passed(context.type(argument)) for argument in args]
            if (job := _job(context, node)) and job.callee and callee is job.done:
                outcome = result or context.signatures.result(job.callee)
                arguments += [t.ANY] * (len(job.callee.params) - len(args))
                arguments.append(outcome.only(lambda option: not option.is_error))
            bound = bound_types(context, callee, args) if _is_generic(callee) else {}
            result = self._values.call(Instance(callee, bound), arguments, self._depth + 1)
        return result if _has_one_callee(node) else None


class _MixedChecker(_ValueChecker):
    """Gives a value that is partly untyped the type of its typed part."""

    def run(self) -> Type:
        self.flow.join = lambda kinds: t.typed_alternative(t.join_all(kinds))
        return t.typed_alternative(super().run())

    def as_declared(self, declared: Type, value: Type) -> Type:
        return super().as_declared(declared, t.typed_alternative(value))

    def infer(self, node: n.Node) -> Type:
        super().infer(node)
        types = self.context.facts.types
        types[id(node)] = typed_part(self.context, types, node)
        return types[id(node)]


def _passed(kind: Type) -> Type:
    """Return the type that a value has in another body. A lambda keeps its identity."""
    return kind if kind.kind == "Lambda" else t.detached(kind)


class Search:
    """Checks bodies with exact types, except for the calls of the instance with the key `erased`.

    `warnings` and `inconclusive` are keyed by the id of their node. `differences` has those ids
    with the key of each instance in which the node differs.
    """

    def __init__(self, types: ProgramTypes, erased: Hashable = None) -> None:
        self._types, self.erased, self._cut_offs = types, erased, CutOffs(types)
        self._signatures = copy(types.signatures)
        for name, facts in vars(types.signatures).items():  # checking a body adds to them
            if isinstance(facts, dict | set):
                setattr(self._signatures, name, copy(facts))
        self._calls: dict[int, dict[Hashable, Type | None]] = {}
        self._active: list[_ActiveCall] = []
        self.written: Mapping[int, Written] = {}
        self.checkers: list[_ExactChecker] = []
        self.warnings: dict[int, Trap] = {}
        self.inconclusive: dict[int, Trap] = {}
        self.differences: set[tuple[int, Hashable]] = set()
        self.comparing: set[Hashable] = set()  # the instances in which omitted fields matter

    def run(self, roots: Container[int] | None = None) -> Search:
        """Check each body that loses a type, or those with these `roots`. Return the search."""
        signatures, refined = self._signatures, set[int]()
        for body in (body for group in signatures.graph.components() for body in group):
            if body.native or (roots is not None and id(body.root) not in roots):
                continue
            callees = signatures.graph.callees(body)
            is_affected = any(id(callee.root) in refined for callee in callees)
            if is_affected or self._loses_a_type(body):
                result = self._check(Instance(body, {}), (), 0)
                if t.fingerprint(result) != t.fingerprint(signatures.result(body)):
                    signatures.results[id(body.root)] = result
                    refined.add(id(body.root))
        for checker in self.checkers:  # only now have all calls of its lambdas been seen
            if not checker.context.body.is_test:  # it only shows how generic handlers are called
                self._report(checker)
                self._report_limits(checker)
        return self

    def _checker(self, instance: Instance, arguments: Sequence[Type], depth: int) -> _ExactChecker:
        return _ExactChecker(self, instance, depth)

    def callees(self, context: BodyContext, node: n.Node) -> list[_Callee]:
        """Return the handlers that a node runs and that are checked for each call."""
        return [callee for callee in _callees(context, node) if self._is_rechecked(callee[0])]

    def _is_rechecked(self, body: Body) -> bool:
        return _is_generic(body)

    def _loses_a_type(self, body: Body) -> bool:
        context = BodyContext(self._types.signatures, body, self._types.facts)
        if any(map(self._is_rechecked, self._signatures.graph.callees(body))):
            return True
        nodes, may_accumulate = context.resolution.nodes(body), False
        if (cut_off := self._types.cut_off) and not cut_off.isdisjoint(map(id, nodes)):
            return True
        for node in nodes:
            if tuple_with_items(context.type(node)):
                return True
            if type(node) in _DEFERRED and self.callees(context, node):
                return True
            if type(node) is n.Lambda and context.type(node).name:  # it is not applied on the spot
                return True
        for node in nodes_with_rules(nodes):
            if _is_inexact(kind := context.type(node)):
                exact = exact_type(context, node)
                if exact is not None and t.fingerprint(exact) != t.fingerprint(kind):
                    return True
                may_accumulate |= exact is not None and isinstance(node, n.Call)
        # An accumulator's type is already lost when its last pass types the operands.
        return may_accumulate and any(map(_is_loop, nodes))

    def call(self, instance: Instance, arguments: Sequence[Type], depth: int) -> Type | None:
        """Check a handler for the types of one call, and return the type of its result."""
        root = id(instance.body.root)
        calls, key = self._calls.setdefault(root, {}), self._key(instance, arguments)
        nesting = sum(active.root == root for active in self._active)
        is_at_limit = len(calls) >= _CALLS_MAX or nesting >= _RECURSION_MAX
        if key not in calls and is_at_limit:
            instance = instance._replace(bound=dict.fromkeys(instance.bound, t.CUT_OFF))
            arguments = [t.CUT_OFF] * len(arguments)
            key = self._key(instance, arguments)
        for active in self._active[-1:]:
            if (active.root, active.key) == (root, key):
                active.is_recursive = True
                return active.result
        if key not in calls and instance.key != self.erased:
            calls[key] = self._recursive_result(instance, arguments)
            self._active.append(_ActiveCall(root, key, calls[key]))
            calls[key] = self._settled_result(instance, arguments, depth)
            self._active.pop()
        return calls.get(key)

    def _settled_result(self, instance: Instance, arguments: Sequence[Type], depth: int) -> Type:
        """Check the active call until the result of its calls of itself is stable, or cut off."""
        active = self._active[-1]
        unsettled, active.result = active.result, t.NEVER
        for _ in range(LOOP_PASSES if unsettled else 0):
            result = self._check(instance, arguments, depth)
            if not active.is_recursive or t.fingerprint(result) == t.fingerprint(active.result):
                return result
            active.result = result
        active.result = unsettled
        return self._check(instance, arguments, depth)

    def _key(self, instance: Instance, arguments: Sequence[Type]) -> Hashable:
        return instance.key

    def _recursive_result(self, instance: Instance, arguments: Sequence[Type]) -> Type | None:
        """Return the type of a call that is still being checked, or None for the compiled one."""
        assert instance.body.handler is not None
        declared = self._types.declarations.accepted(instance.body.handler)
        hidden = [x for x, kind in zip(arguments, declared, strict=False) if _is_inexact(kind)]
        given = [*hidden, *instance.bound.values()]
        has_types = any(t.unsettled(kind.item or kind).is_cut_off for kind in given)
        return marked(self._signatures.result(instance.body)) if has_types else None

    def context(self, instance: Instance) -> BodyContext:
        """Return a new context in which to check an instance."""
        signatures = self._signatures
        if instance.bound:
            signatures, program = copy(signatures), signatures.program
            signatures.declarations = _BoundDeclarations(program, instance.bound, self.written)
        return BodyContext(signatures, instance.body, NodeFacts())

    def _check(self, instance: Instance, arguments: Sequence[Type], depth: int) -> Type:
        checker = self._checker(instance, arguments, depth)
        self.checkers.append(checker)
        return checker.run()

    def _explanation(self, instance: Instance) -> tuple[str, str]:
        """Return why a type is unknown, and how to supply it."""
        body, bound = instance
        if not bound:
            fix = "declare the type where it is lost, as in `let rows: List<Row> = …`"
            return "its type was lost on the way here", fix
        listed = " and ".join(f"{name} is {kind}" for name, kind in bound.items())
        fix = f"declare the type in place of `{next(iter(bound))}`, if necessary in a copy"
        return f"the generic '{body.name}' does not know that {listed}", fix

    def _report_limits(self, checker: _ExactChecker) -> None:
        limits = self._cut_offs.inconclusive(
            checker.context, checker.facts_by_node(), checker.skipped_lambdas
        )
        for node, reason, fix in limits:
            message = f"the check for lost types is inconclusive, because {reason}"
            self.inconclusive.setdefault(id(node), Trap(LOST_TYPE, node, t.ANY, message, fix))

    def _report(self, checker: _ExactChecker) -> None:
        for node, effect in self._differences(checker):
            cause, fix = self._explanation(checker.instance)
            trap = Trap(
                LOST_TYPE,
                node,
                t.ANY,
                f"{effect.text}, because {cause}",
                fix,
                is_unchecked_name=effect.is_unchecked_name,
            )
            self.warnings.setdefault(id(node), trap)
            self.differences.add((id(node), checker.instance.key))
            if effect.lacks in (Action.COMPARE, Action.COMPLETE):
                self.comparing.add(checker.instance.key)
        self._report_arguments(checker)
        self.warnings |= stored_reads(checker.context, checker.all_facts)
        for facts in checker.all_facts:
            for key, traps in facts.traps.items():
                if POSITIONAL_INDEX in traps.keys() - self._types.facts.traps.get(key, {}).keys():
                    self.warnings[key] = traps[POSITIONAL_INDEX]._replace(edits=())

    def _report_arguments(self, checker: _ExactChecker) -> None:
        """Report the calls that give one type parameter a record, and a Map that stands for one."""
        for node, instance in checker.generic_calls.values():
            for name, kind in instance.bound.items():
                if record := unconverted_record(self._types.declarations, kind):
                    cause, _ = self._explanation(instance._replace(bound={name: record}))
                    message = f"an argument is not converted to {record}, because {cause}"
                    fix = f"write `{record} {{ … }}`, or declare it as in `let value: {record} = …`"
                    self.warnings.setdefault(id(node), Trap(LOST_TYPE, node, t.ANY, message, fix))

    def _missing_fields(self, context: BodyContext) -> dict[Span, str]:
        return {x.span: x.message for x in context.mismatches if x.kind == FIELD}

    def _differences(self, checker: _ExactChecker) -> Iterator[tuple[n.Node, _Effect]]:
        """Yield each node that exact types would compile differently, and what it does now."""
        context = checker.context
        compiled = BodyContext(self._types.signatures, context.body, self._types.facts)
        body, misspelt = context.body, self._missing_fields(context)
        reports_names = self._reports_wire_names(body)
        facts_by_node, uses = checker.facts_by_node(), CompiledUses(compiled)
        for node in walk(body.root):
            if node.site in misspelt:
                yield node, _Effect(f"{misspelt.pop(node.site)}, and reading it gives `()`")
            for facts in facts_by_node.get(id(node), ()):
                decided = _decisions(context, facts, node)
                missing = decided and decided - _decisions(compiled, compiled.facts, node)
                for effect in sorted({effect for effect, _ in missing}, key=attrgetter("text")):
                    if reports_names or effect.lacks not in _RENAMING:
                        yield node, effect
                how = facts.conversions.get(id(node))
                if how and how.action in TO_TYPE and uses.need(node, facts.types[id(node)], how):
                    yield (
                        node,
                        _Effect(f"`{quoted(node)}` is not converted to {how.wanted.present}"),
                    )
        exact, sent = (
            context.declarations.layouts.renamings(signatures.layouts.get(id(body.root), ""))
            for signatures in (context.signatures, self._types.signatures)
        )
        is_renamed = not exact <= sent
        if reports_names and is_renamed and body.handler and body.handler.routes:
            yield body.handler, _Effect(f"the result of '{body.name}' {_UNNAMED}")

    def _reports_wire_names(self, body: Body) -> bool:
        """Return whether the wire names that a body loses are neither restored nor reported."""
        types = self._types
        if _is_generic(body):  # its callers name the body of a `Response<T>`, or get a warning
            is_restored = body.handler is not None and body.handler.response is not None
            return not (is_restored or id(body.root) in types.signatures.sending)
        return not any(UNTYPED_WIRE in types.facts.traps.get(id(x), ()) for x in walk(body.root))


class _ValueSearch(Search):
    """Follows values through vague declarations. `creators` has the checker of each lambda."""

    def __init__(self, types: ProgramTypes) -> None:
        super().__init__(types)
        self.creators: dict[str, _ValueChecker] = {}
        self._reported = {code for traps in types.facts.traps.values() for code in traps}

    def run(self, roots: Container[int] | None = None) -> Search:
        bodies = self._signatures.graph.bodies
        is_needed = self.written or any(
            self._is_rechecked(x) or self._hides_a_value(x) for x in bodies
        )
        return super().run(roots) if is_needed else self

    def _explanation(self, instance: Instance) -> tuple[str, str]:
        cause = "its type was lost in a declaration such as `Any` or `Map`, or in a lambda"
        fix = "declare the type, as in `rows: List<Row>`, and call a handler in place of a lambda"
        return cause, fix

    def _checker(self, instance: Instance, arguments: Sequence[Type], depth: int) -> _ExactChecker:
        return _ValueChecker(self, instance, arguments, depth)

    def callees(self, context: BodyContext, node: n.Node) -> list[_Callee]:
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

    def _key(self, instance: Instance, arguments: Sequence[Type]) -> Hashable:
        return tuple((t.fingerprint(kind), self.creators.get(kind.name)) for kind in arguments)

    def _missing_fields(self, context: BodyContext) -> dict[Span, str]:
        return {}

    def _reports_wire_names(self, body: Body) -> bool:
        return UNTYPED_WIRE not in self._reported and super()._reports_wire_names(body)

    def _differences(self, checker: _ExactChecker) -> Iterator[tuple[n.Node, _Effect]]:
        """Leave out a lost patch if it has been reported where it was passed."""
        is_reported = RESETTING_PATCH in self._reported
        for node, effect in super()._differences(checker):
            if not (is_reported and effect.lacks is Action.PATCH):
                yield node, effect


class _MixedSearch(_ValueSearch):
    """Follows the typed values that meet untyped data in the `mixing` bodies."""

    def __init__(self, types: ProgramTypes, mixing: Sequence[Body]) -> None:
        super().__init__(types)
        self._mixing = {id(body.root) for body in mixing}

    def _checker(self, instance: Instance, arguments: Sequence[Type], depth: int) -> _ExactChecker:
        return _MixedChecker(self, instance, arguments, depth)

    def _hides_a_value(self, body: Body) -> bool:
        return id(body.root) in self._mixing or super()._hides_a_value(body)

    def _reports_wire_names(self, body: Body) -> bool:
        if id(body.root) in self._mixing:  # a warning in another body is about another loss
            return Search._reports_wire_names(self, body)
        return super()._reports_wire_names(body)

    def _explanation(self, instance: Instance) -> tuple[str, str]:
        fix = "declare the type of the combined value, as in `let rows: List<Row> = …`"
        return "its type was lost where it met untyped data or a computed key", fix


class _ReadSearch(_MixedSearch):
    """Checks the `readers` of untyped slots and fields, with one `written` type for each."""

    def __init__(
        self, types: ProgramTypes, written: Mapping[int, Written], readers: set[int]
    ) -> None:
        super().__init__(types, ())
        self.written, self._readers = written, readers
        self._signatures.declarations = _BoundDeclarations(types.signatures.program, {}, written)

    def _loses_a_type(self, body: Body) -> bool:
        return not body.is_test and id(body.root) in self._readers

    def _explanation(self, instance: Instance) -> tuple[str, str]:
        fix = "declare the type of the slot or field, or read it as in `let rows: List<Row> = …`"
        return "its type was lost in an untyped slot or field", fix


def _is_inexact(kind: Type) -> bool:
    return bool(kind.members) or t.has_untyped_part(kind)


def _is_loop(node: n.Node) -> bool:
    return isinstance(node, n.For | n.While) or (isinstance(node, n.Call) and node.name == "reduce")


def _callees(context: BodyContext, node: n.Node) -> list[_Callee]:
    """Return the handlers that a call, a `delegate`, an `emit` or a job runs, callbacks last."""
    resolution, body = context.resolution, context.body
    callees = [resolution.callee(body, node)]
    match node:
        case n.Emit(name):
            callees = list(resolution.receivers(body.cell, name))
        case n.Later() if job := _job(context, node):
            callees = [job.callee, job.done, job.failed]
        case n.Call("delegate", args) if resolution.builtin(body, node):
            targets = resolution.delegates(body.cell, args)
            return [(target, args[2:]) for target in targets if target.takes(len(args) - 2)]
    return [(x, node.args) for x in callees if x] if isinstance(node, _Calling) else []


def _job(context: BodyContext, node: n.Node) -> JobCall | None:
    return _jobs(context.resolution.program).get(id(node)) if isinstance(node, n.Later) else None


@per_program
def _jobs(program: Program) -> dict[int, JobCall]:
    return {id(job.node): job for job in job_calls(program)}


def _has_one_callee(node: _Calling) -> bool:
    """Return whether the value of a node is the result of one known handler."""
    is_computed = node.name == "delegate" and None in map(literal_string, node.args[:2])
    return isinstance(node, n.Call) and not is_computed


def _is_generic(body: Body) -> bool:
    return bool(body.handler and body.handler.type_params)


def _decisions(context: BodyContext, facts: NodeFacts, node: n.Node) -> set[tuple[_Effect, str]]:
    """Return each decision of the types about a node, as what happens without it and a detail."""
    decided = {(_Effect(effect), "") for effect in _typed_operations(context, facts, node)}
    for conversions in (facts.first_conversions, facts.conversions, facts.last_conversions):
        how = conversions.get(id(node))
        if how is not None and how.action in COMPUTED_NAMES:
            # A lookup has no entry. Generic code mostly looks up the keys that it has listed.
            if name := facts.computed_names.get(id(node)):
                has_wire_names = any(field != wire for field, wire in name.wire_names.items())
                effect = "cannot be a wire name" if has_wire_names else _UNCHECKED_NAME
                loss = _Effect(f"`{quoted(node)}` {effect}", is_unchecked_name=not has_wire_names)
                decided.add((loss, str(name.wire_names)))
        elif how is not None and how.action not in TO_TYPE:  # `CompiledUses` judges those
            effect = _WITHOUT_CONVERSION.get(how.action, "is not converted")
            details = [str(how.layout)]
            if how.action in _RENAMING:  # two layouts may say the same in different forms
                details = list(map(str, context.declarations.layouts.renamings(how.layout)))
            loss = _Effect(f"`{quoted(node)}` {effect}", how.action)
            decided |= {(loss, detail) for detail in details}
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
    elif facts.properties.get(id(node)) == "failure":
        yield f"`{quoted(node)}` gives `()` for the result of a `try`"
    elif isinstance(node, n.Call) and node.args and context.resolution.builtin(context.body, node):
        rows, *keys = node.args
        if node.name == "sort" and has_typed_items(type_of(rows)):
            yield "`sort` orders variants and Lists as untyped data"
        fields = named_fields(context.declarations, rows, keys, type_of)
        if node.name == "sort_by" and list(map(str, fields.values())) == ["Date"]:
            return  # a Date is never read as a number, so it has the same order without its type
        if node.name in KEYED:
            for name, exact in fields.items():
                if _depends_on_type(node.name, exact):
                    yield f'`{node.name}` treats "{name}" as untyped data instead of {exact}'


def _depends_on_type(builtin: str, field: Type) -> bool:
    """Return whether a builtin gives another result for a field if it knows the field's type."""
    if builtin == "agg":
        return True
    return has_trait(builtin, "sorts") and field.kind not in t.NUMBERS
