"""The types of a whole program. Bodies are checked one by one, callees first."""

from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from functools import partial
from typing import Any, Self

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.limits import LOOP_PASSES
from ..frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ..frontend.program import Program, per_program, tracked
from ..resolve.access.tenants import tenant_of
from ..resolve.code.bodies import Body
from ..resolve.code.callgraph import call_graph
from ..resolve.code.jobs import job_calls
from ..resolve.code.name_resolution import resolve
from . import model as t
from .body_checker import BodyChecker
from .context import BodyContext
from .conversions import Conversion
from .findings import (
    INVALID_LITERAL,
    MISMATCH,
    UNUSABLE_ARGUMENT,
    Mismatch,
    NodeFacts,
    Trap,
)
from .model import Type
from .rules.entity_ids import ENTITY_BODIES, id_types
from .rules.generics import variables
from .rules.members import may_have_any_field
from .rules.operators import compared_enums, time_function
from .rules.record_sizes import has_byte_size
from .rules.sequential_types import SequentialTypes
from .signatures import Signatures
from .url_values import note_url_maps

_NOT_FOR_CODE = ("types", "variables", "expected", "sent", "named_rows")  # see `decisions`


@per_program
def infer(program: Program) -> ProgramTypes:
    """Return the program's types."""
    return _kept_types(program).checked()


@tracked
def _kept_types(program: Program) -> ProgramTypes:
    """Return the tables of types, in which an edit changes only the entries of its new nodes."""
    return ProgramTypes(program)


def update_types(program: Program) -> set[int]:
    """Check the bodies that `forget_types` has named. Return the roots of others that need it."""
    try:
        if _earlier_types(program):
            infer(program)
    except _OutdatedTypes as outdated:
        return outdated.roots
    return set()


def forget_types(program: Program, body: Body) -> None:
    """Remove all that is known about a body, whose nodes are about to be replaced."""
    if types := _earlier_types(program):
        types.forget(body)


def _earlier_types(program: Program) -> ProgramTypes | None:
    result = program.analyses.results.get((_kept_types,))
    return result.value if result else None


class _OutdatedTypes(Exception):
    """An edit may have changed the types in bodies with these `roots`, which still have theirs."""

    def __init__(self, roots: Iterable[int]) -> None:
        self.roots = set(roots)


@per_program
def infer_workflows(sequential: Program) -> ProgramTypes:
    """Return the types of the workflows in a sequential reading, and of the code that they need."""
    graph = call_graph(sequential)
    roots = [body for body in graph.bodies if isinstance(body.handler, n.Workflow)]
    # A workflow may be a callback, and then gets the result of its job.
    roots += (job.callee for job in job_calls(sequential) if job.callee and job.done)
    return ProgramTypes(
        sequential, only={id(body.root) for body in graph.reachable(roots)}
    ).checked()


@per_program
def infer_sequentially(program: Program) -> ProgramTypes:
    """Return the types of a program whose workflows are read as sequential code."""
    lowered = infer(program)
    if program.sequential is None:
        return lowered
    graph = call_graph(program.sequential)
    shared = {id(body.root) for body in lowered.signatures.graph.bodies}
    differing = graph.reaching(body for body in graph.bodies if id(body.root) not in shared)
    only = {id(body.root) for body in differing}
    return ProgramTypes(program.sequential, only, lowered).checked()


@per_program
def _sequential_types(program: Program) -> SequentialTypes | None:
    if program.sequential is None:
        return None
    return SequentialTypes(resolve(program.sequential), infer_workflows(program.sequential).facts)


def _first_of_each_cause(mismatches: list[Mismatch]) -> Iterator[Mismatch]:
    seen = set()
    for mismatch in mismatches:
        cause = mismatch.cause or mismatch.span
        if cause not in seen:
            seen.add(cause)
            yield mismatch


class ProgramTypes:
    """The type of each expression, and the `mismatches` body by body.
    `only` limits the check to the bodies with these roots, and must include their callees, unless
    those are `known` from another reading of the program.
    """

    def __init__(
        self, program: Program, only: set[int] | None = None, known: ProgramTypes | None = None
    ) -> None:
        self._only, self._known = only, known
        self.analyses = program.analyses
        self.signatures = Signatures(program)
        self.declarations = self.signatures.declarations
        self.facts = NodeFacts()
        self._of_bodies: dict[int, list[Mismatch]] = {}
        self._mismatches: list[Mismatch] = []
        if known is not None:
            self._adopt(known)

    def checked(self) -> Self:
        """Check the bodies that have no types yet. Raises _OutdatedTypes after some edits."""
        program, graph = self.signatures.program, self.signatures.graph
        outdated: set[int] = set()
        # Tests come last, because a stub needs the result of a handler that its test never calls.
        for group in sorted(graph.components(), key=lambda one: one[0].is_test):
            if self._only is None:
                typing = partial(self._typed, *group)
                try:
                    typing()
                    self.signatures.typings.update((id(body.root), typing) for body in group)
                except _OutdatedTypes as error:
                    outdated |= error.roots
            elif self._covers(group[0]):
                self._check_group(group)
        if outdated:
            raise _OutdatedTypes(outdated)
        mismatches = self._mismatches = list(self._known.mismatches) if self._known else []
        for body in filter(self._covers, graph.bodies):
            if body.kind in ENTITY_BODIES:
                self._check_with_typed_id(body)
            mismatches += _first_of_each_cause(self._reported(body, self._of_bodies[id(body.root)]))
        for job in job_calls(program):
            if job.callee is not None:
                result = self.result(job.callee).only(lambda one: not one.is_error)
                mismatches += self._callback(job.callee, job.done, result)
                mismatches += self._callback(job.callee, job.failed, t.MAP)
        if self._only is None:
            note_url_maps(self.signatures, self.facts)
        if program.sequential is not None:
            of_reading = infer_workflows(program.sequential).mismatches
            mismatches += (x for x in of_reading if program.is_in_workflow(x.span))
        return self

    @tracked
    def _typed(self, *group: Body) -> list[object]:
        """Check mutually recursive bodies, and return all that their callers depend on."""
        roots = [id(body.root) for body in group]
        if any(root in self._of_bodies for root in roots):
            raise _OutdatedTypes(roots)
        self._check_group(group)
        if any(self._of_bodies[root] for root in roots):
            self.analyses.drop_at_each_edit()
        return [
            table.get(root) if isinstance(table, dict) else root in table
            for table in self.signatures.tables
            for root in roots
        ]

    def forget(self, body: Body) -> None:
        nodes = set(map(id, (*walk(body.root), *(body.handler.params if body.handler else ()))))
        of_bodies = self._of_bodies, self.signatures.typings, *self.signatures.tables
        for table in (*vars(self.facts).values(), *of_bodies):
            if isinstance(table, set):
                table -= nodes
            else:
                for node in nodes & table.keys():
                    del table[node]

    @property
    def mismatches(self) -> list[Mismatch]:
        """The type errors, body by body."""
        self.analyses.drop_at_each_edit()
        return self._mismatches

    def _adopt(self, known: ProgramTypes) -> None:
        """Start from copies of what is known, without the results that are to be inferred."""
        for own, given in ((self.facts, known.facts), (self.signatures, known.signatures)):
            for name, table in list(vars(own).items()):
                if isinstance(table, dict | set):
                    setattr(own, name, copy(getattr(given, name)))
        for root in self._only or ():
            self.signatures.results.pop(root, None)
        self.signatures.typings.clear()

    def _covers(self, body: Body) -> bool:
        return self._only is None or id(body.root) in self._only

    def _sequential_types(self, body: Body) -> SequentialTypes | None:
        program = self.signatures.program
        return _sequential_types(program) if program.is_generated(body.name) else None

    def _reported(self, body: Body, mismatches: list[Mismatch]) -> list[Mismatch]:
        """Leave out the code that passes a run's variables on, since those have been checked.

        A tenant's test for a role is written for roles of any type.
        """
        tenant = tenant_of(self.declarations.program)
        if self._sequential_types(body) is None and not (tenant and tenant.test.root is body.root):
            return mismatches
        return [x for x in mismatches if x.span not in self.declarations.program.generated_spans]

    def _check_group(self, group: Sequence[Body]) -> None:
        """Check mutually recursive bodies until their result types are stable, or else dynamic.

        At first a recursive call is taken not to return, so the base cases give the first types.
        """
        results, graph = self.signatures.results, self.signatures.graph
        roots = {id(body.root) for body in group}
        if any(id(callee.root) in roots for body in group for callee in graph.callees(body)):
            undeclared = [id(b.root) for b in group if self.declarations.result_ref(b) is None]
            results.update(dict.fromkeys(undeclared, t.NEVER))
            for _ in range(LOOP_PASSES):
                before = list(map(self.result, group))
                results.update((id(body.root), self._check(body)) for body in group)
                if before == list(map(self.result, group)) and t.NEVER not in before:
                    return
            results.update(dict.fromkeys(undeclared, t.ANY))
        for body in group:
            results.setdefault(id(body.root), self._check(body))

    def _check_with_typed_id(self, body: Body) -> None:
        """Give `_id` the type of its machine's ids, if the body has more errors with a String."""
        errors = len(self._of_bodies[id(body.root)])
        names = self.id_types(body) - {"Any"} if errors else set()
        if len(names) == 1 and self.declarations.type(n.TypeRef(min(names))).kind in (
            "Int",
            "String",
        ):
            self._check(body, min(names))
            if len(self._of_bodies[id(body.root)]) >= errors:
                self._check(body)

    def id_types(self, body: Body) -> set[str]:
        """Return the names of the types that `_id` was made from in a timeout, guard or effect."""
        return id_types(self.signatures.graph, self.facts, body)

    def _check(self, body: Body, id_type: str = "") -> Type:
        context = BodyContext(self.signatures, body, self.facts)
        result = BodyChecker(context, id_type, self._sequential_types(body)).run()
        if body.handler and body.handler.type_params and not context.mismatches:
            context.mismatches += self._check_generic(body)
        self._of_bodies[id(body.root)] = context.mismatches
        return result

    def _check_generic(self, body: Body) -> list[Mismatch]:
        """Check a generic body again, assuming nothing about the values of its type parameters."""
        signatures, facts, generic = copy(self.signatures), NodeFacts(), self.signatures.generic
        signatures.declarations = generic
        context = BodyContext(signatures, body, facts)
        root = id(body.root)
        result, graph = BodyChecker(context).run(), signatures.graph
        # Only the compiled results of a recursion are checked until they are stable.
        is_recursive = any(x.root is body.root for x in graph.reachable(graph.callees(body)))
        if generic.result_ref(body) or not is_recursive:
            signatures.generic_results[root] = result
        for node in context.resolution.nodes(body):
            if (how := facts.conversions.get(id(node))) and variables(generic, how.wanted):
                pairs = generic.paired_parts(context.type(node), how.wanted)
                if any(part.kind == "Any" and variables(generic, wanted) for part, wanted in pairs):
                    signatures.passed_off[root] = node
        if any(variables(generic, one.wanted) for one in facts.conversions.values()):
            signatures.unchecked.add(root)
        untyped = context.untyped_uses + (context.merged_types if context.sends_untyped else [])
        if any(variables(generic, kind) for kind in untyped):
            signatures.sending.add(id(body.root))
        for key, traps in facts.traps.items():
            self.facts.traps.setdefault(key, {}).update(traps)
        return context.mismatches

    @property
    def traps(self) -> list[Trap]:
        """The code that does not do what it appears to, in source order."""
        self.analyses.drop_at_each_edit()
        found = (*traps.values() for traps in self.facts.traps.values())
        return sorted(found, key=lambda trap: (trap.node.span.source.path, trap.node.span.start))

    def has_invalid_operand(self, operands: Iterable[n.Node]) -> bool:
        """Return whether a warning blames the program's text for one of these arguments."""
        codes = (*self.facts.traps.get(id(node), ()) for node in operands)
        return any(code in (UNUSABLE_ARGUMENT, INVALID_LITERAL) for code in codes)

    @property
    @per_program
    def are_enforced(self) -> bool:
        """Whether values have these types at run time, once the conversions are made."""
        return not (self.facts.too_deep or self.mismatches)

    def decisions(self, nodes: Sequence[n.Node]) -> Iterator[tuple[str, int, object]]:
        """Yield all that later phases can learn about some nodes besides their types."""
        positions = {id(node): at for at, node in enumerate(nodes)}
        for name, table in (vars(self.facts) | {"layouts": self.signatures.layouts}).items():
            if name not in _NOT_FOR_CODE:
                for node in filter(table.__contains__, positions):
                    decision: Any = table[node] if isinstance(table, dict) else None
                    yield name, positions[node], list(decision) if name == "traps" else decision

    def of(self, node: n.Node) -> Type:
        """Return the type of an expression."""
        return self.facts.types.get(id(node), t.ANY)

    def result(self, body: Body) -> Type:
        """Return the declared or inferred type of what a handler returns."""
        return self.signatures.result(body)

    def conversion(self, node: n.Node) -> Conversion | None:
        """Return what is done to the value of an expression.

        For a parameter or an assignment, it is done to the variable afterwards.
        """
        facts, chained = self.facts, None
        for stage in (facts.first_conversions, facts.conversions, facts.last_conversions):
            if id(node) in stage:
                chained = stage[id(node)]._replace(first=chained)
        return chained

    def must_match(self, node: n.Match) -> bool:
        """Return whether a `match` without a matching arm fails."""
        return id(node) in self.facts.total

    def may_be_error(self, node: n.Node) -> bool:
        """Return whether `?` may pass on the value of an expression."""
        return bool(self.declarations.errors_in(self.of(node)))

    def raises(self, node: n.Propagate) -> bool:
        """Return whether a `?` raises the error again, because the result type cannot hold it."""
        return id(node) in self.facts.raising

    def is_of_form(self, node: n.Propagate) -> bool:
        """Return whether a `?` gives the value of a `Form<T>`, or else `raises` its errors."""
        return self.facts.properties.get(id(node)) == "form"

    @property
    @per_program
    def reads_failures(self) -> bool:
        """Whether any code reads a property of a `try` result, such as its `status`."""
        return "failure" in self.facts.properties.values()

    def time_function(self, node: n.Binary | n.Assign) -> str | None:
        """Return the function that implements `+`, `-`, `+=` or `-=`, if it applies to a time."""
        if isinstance(node, n.Binary):
            return time_function(node.op, self.of(node.left), self.of(node.right))
        left = self.facts.operands.get(id(node), t.ANY)
        return time_function(node.op[0], left, self.of(node.value))

    def compared_enums(self, node: n.Binary) -> list[str]:
        """Return the sum types whose variants an operator orders."""
        sides = self.of(node.left), self.of(node.right)
        return compared_enums(node.op, *sides)

    def field_access(self, node: n.Field) -> str:
        """Return what `x.name` reads on a Map: "entry", "property" or "either" (entry first).

        "failure" and "response" are the properties of a `try` result and of an HTTP response.
        """
        owner = self.of(node.target)
        if id(node) in self.facts.properties:
            return self.facts.properties[id(node)]
        if node.name not in HIDDEN_FIELDS:
            return "entry"
        if any(node.name in (self.declarations.fields(one) or ()) for one in owner.options):
            return "entry"
        if node.name == "size" and has_byte_size(self.declarations, owner):
            return "either"  # which gives the size of a file in bytes
        return "either" if may_have_any_field(owner) else "property"

    def _callback(self, job: Body, callback: Body | None, outcome: Type) -> Iterator[Mismatch]:
        """Check that a callback accepts the job's arguments, followed by its `outcome`."""
        if job.handler is None or callback is None or callback.handler is None:
            return
        given, params = [*self.declarations.accepted(job.handler), outcome], callback.handler.params
        if len(params) != len(given):
            return
        for param, found in zip(params, given, strict=True):
            misfit = self.declarations.misfit(found, self.declarations.type(param.type))
            if misfit is not None:
                message = f"parameter '{param.name}' of '{callback.name}': {misfit.problem}"
                fix = f"declare it as {found}, which is what the job '{job.name}' passes"
                yield Mismatch(MISMATCH, param.span, message, fix)
                return
