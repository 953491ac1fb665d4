"""Finds a route that does without a guard what other routes only do behind one.

    on approve(id) [role(manager)] { orders.set(id, { ...order, status: Approved }) }
    on approve_all(ids) [user] { … status: Approved … }            lacks the guard of its twin

The entry of a slot records the guards of each target, such as `write:update:status:Approved`. A
target that is not recorded has those of the next more general one, or else none. A target such
as `value:status:Approved` has the guards that an insertion needs to store that value.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from ...flow import values as v
from ...flow.trace import Trace, all_hold
from ...flow.values import CALLER, Row, Value
from ...frontend import nodes as n
from ...frontend.declarations.policies import READ, WRITES
from ...frontend.program import Program
from ...resolve.access.policies import restricting
from .normal_form import FALSE, Clause, clauses
from .operations import is_read
from .slots import slot_policies, with_consequences
from .subjects import Subjects
from .table import PART, Use, clause_fingerprint, fingerprint, is_implied
from .writes import Operation, Write, stored_fields, with_defaults

WRITE = "write"
UPDATE = f"{WRITE}{PART}update"
VALUE = "value"
NEEDS_USER = fingerprint(v.apply("a user"))
Guards = frozenset[str]
_OPEN = [Guards()]
_UNRELATED = v.apply("about another row")
"""A further test in the clause of a guard, which makes it weaker than one about the used row."""


class UseFinder:
    """Finds the uses of slots in the routes of one program, with their guards."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._subjects = Subjects()
        self._outlines: dict[tuple[str, bool], Value] = {}
        self._by_policies: dict[tuple[int, str], list[str]] = {}

    def uses_in(
        self, trace: Trace, result: Value, writes: list[Write], declared: Collection[str]
    ) -> Iterator[Use]:
        """Yield the uses of a route with `declared` guards. A bypass has only `value:` ones."""
        failures = [*clauses(failure) for failure in trace.requirements]
        for write in writes:
            yield from self._uses_of(write, failures, declared)
        # A response is not limited to one branch, so any test may relate a row to a guard.
        all_tests = (*trace.tests, *trace.filters, *trace.requirements)
        facts = [*_atoms(test) for test in all_tests]
        failures = [clause for clause in failures if any(map(_depends_on_caller, clause))]
        known: dict[tuple[Row, frozenset[Value]], tuple[Guards, Guards]] = {}
        for shown, field, tests in result.shows:
            if shown and not shown.is_unchecked:
                if (key := (shown, tests)) not in known:
                    ways = [*failures, *_failures_of(tests)]
                    known[key] = self._guards(shown, READ, ways, facts, declared)
                text = f"return {shown.name}.{field}"
                yield Use(shown.name, f"{READ}{PART}{field}", text, *known[key])

    def _uses_of(
        self, write: Write, failures: list[Clause], declared: Collection[str]
    ) -> Iterator[Use]:
        step, row = write.step, write.row
        facts = list(v.parts_of("&&", all_hold(step.path)))
        held, ways = {test.digest for test in facts}, []
        for clause in failures:
            way = tuple(test for test in clause if test.digest not in held)
            if any(map(_depends_on_caller, clause)):
                ways.append(way)
            if len(way) == 1:
                facts.append(v.negation(way[0]))
        ways += _failures_of(x.value for x in step.path if x.heading)
        ways += _failures_of(*origin.guards for origin in row.key.shows)
        guards = self._guards(row, step.operations[-1], ways, facts, declared)
        if not step.bypasses:
            yield from (Use(row.name, target, step.text, *guards) for target in _targets(write))
        for path, value in with_defaults(self._program, row, write.fields).items():
            for name in _value_names(value):
                target = PART.join(filter(None, (VALUE, path, name)))
                yield Use(row.name, target, step.text, *guards, write.operation is Operation.UPDATE)

    def _guards(
        self,
        row: Row,
        operation: str,
        ways: list[Clause],
        facts: list[Value],
        declared: Collection[str],
    ) -> tuple[Guards, Guards]:
        """Return the guards that a route adds to the policies, and the others."""
        implied = self._of_policies(row.slot, operation)
        # Under a policy, finding a row that the caller may read is no further guard.
        is_guard = _names_caller if implied else _depends_on_caller
        related = self._subjects.related_to(row, facts) if ways else set()
        own, others = {*declared}, {*implied}
        for way in filter(None, ways):
            tests = [test for test in way if is_guard(test)]
            is_unrelated = any(self._subjects.is_unrelated(test, related) for test in tests)
            guard = self._fingerprint((*way, _UNRELATED) if is_unrelated else way)
            others.add(guard)
            if tests:
                own.add(guard)
        return frozenset(x for x in own if not is_implied(x, implied)), frozenset(others)

    def _of_policies(self, slot: n.Slot, operation: str) -> list[str]:
        """Return the guards that the policies make in any route."""
        if (key := (id(slot), operation)) not in self._by_policies:
            policies = slot_policies(self._program)[id(slot)]
            tests = policies.conditions(operation)
            failures = (v.negation(x) for test in tests for x in with_consequences(test))
            ways = (*clauses(x) for x in failures if x.digest != FALSE.digest)
            self._by_policies[key] = [self._fingerprint(way) for way in ways]
            if not all(policy.is_public for policy in policies.of(operation)):
                self._by_policies[key].append(NEEDS_USER)
        return self._by_policies[key]

    def _fingerprint(self, clause: Iterable[Value]) -> str:
        return clause_fingerprint(map(self._outline, clause))

    def _outline(self, value: Value, is_key: bool = False) -> Value:
        """Return a test without the rows and arguments that it is about, which routes name freely.

        `is_admin(org, req.user)` and `is_admin(doc.org, req.user)` have the same outline.
        """
        if is_read(value):
            return self._outline(value.operands[0])
        if not value.uses:
            return value
        is_test = value.operator in ("!", "&&", "==", "<") or value.operator.startswith("get ")
        if CALLER not in value.uses and not is_test:
            is_field = value.operator.startswith(".") and not is_key
            return v.apply(value.operator if is_field else "something")
        if (key := (value.digest, is_key)) not in self._outlines:
            parts = [
                self._outline(x, value.operator not in ("!", "&&", "==", "<"))
                for x in value.operands
            ]
            if value.operator in ("&&", "=="):
                parts.sort(key=lambda part: part.digest)
            self._outlines[key] = v.apply(value.operator, *parts)
        return self._outlines[key]


def _failures_of(tests: Iterable[Value]) -> Iterator[Clause]:
    return (*clauses(v.negation(test)) for test in tests if CALLER in test.uses)


def _atoms(test: Value) -> Iterator[Value]:
    """Yield the comparisons and other tests that a condition consists of."""
    if test.operator in ("!", "&&", "||"):
        yield from (*_atoms(operand) for operand in test.operands)
    else:
        yield test


def _depends_on_caller(test: Value) -> bool:
    return CALLER in test.uses


def _names_caller(test: Value) -> bool:
    """Return whether a test is about the caller, apart from which rows the policies hide."""
    if test.operator in ("!", "==") or is_read(test):
        return any(map(_names_caller, test.operands[:1] if is_read(test) else test.operands))
    return CALLER in test.uses


def _targets(write: Write) -> Iterator[str]:
    if write.operation is Operation.DELETE:
        yield f"{WRITE}{PART}delete"
    if write.operation in (Operation.INSERT, Operation.REPLACE):
        yield f"{WRITE}{PART}insert"
    if write.operation is not Operation.INSERT:
        for path, value in write.fields.items():
            yield PART.join(filter(None, (UPDATE, path, _constant_name(value))))


def _constant_name(value: Value) -> str:
    """Return the name of a Bool, a variant or a state, or "" for any other value."""
    if value.literal is not None:
        return value.literal if value.literal.isidentifier() else ""
    if value.operator.startswith("name "):
        return value.operator.removeprefix("name ")
    return {v.TRUE.digest: "true", FALSE.digest: "false"}.get(value.digest, "")


def _value_names(value: Value) -> set[str]:
    """Return a name for each constant that a value may be, and "" if it may be computed."""
    if value.operator == "if":
        return _value_names(value.operands[1]) | _value_names(value.operands[2])
    if name := _constant_name(value):
        return {name}
    is_constant = value.operator.partition(" ")[0] in ("number", "string", "constant", "()")
    return {fingerprint(value) if is_constant else ""}


# --- The record -----------------------------------------------------------------------------------


def guards_by_target(program: Program, slot: n.Slot, uses: list[Use]) -> dict[str, list[str]]:
    """Return the weakest guards of each target of a slot, unless a general one has the same."""
    recorded = _guards_of_values(program, slot, uses)
    uses = [use for use in uses if not use.target.startswith(VALUE)]
    targets = sorted({*_with_general_ones(use.target) for use in uses})
    weakest = {x: _weakest(use.guards for use in uses if _overlap(use.target, x)) for x in targets}
    # Where a policy tells users apart, it decides about whatever no route does yet.
    policies = (x for x in restricting(program, slot, writes=True) if not x.node.of_tenant)
    decided = {*policy.operations for policy in policies}
    for target in targets:
        if target == READ:
            is_decided = READ in decided
        elif target.startswith(READ):
            is_decided = READ in decided and weakest[target] == weakest[READ]
        else:
            is_decided = target in (WRITE, UPDATE) and not decided.isdisjoint(WRITES)
        if not is_decided and weakest[target] != _recorded_guards(recorded, target):
            recorded[target] = [",".join(sorted(guards)) for guards in weakest[target]]
    return recorded


def _guards_of_values(program: Program, slot: n.Slot, uses: list[Use]) -> dict[str, list[str]]:
    """Return the guards of the values of each field that a guarded update sets.

    A field such as a title is left out: it is no Bool or variant, and updates compute it.
    """
    recorded: dict[str, list[str]] = {}
    for path, params in stored_fields(program, slot):
        general = f"{VALUE}{PART}{path}"
        own = [use for use in uses if general in _with_general_ones(use.target)]
        updates = [use for use in own if use.is_precedent]
        is_choice = bool(params) and params[-1].type.name in ("Bool", *program.sums)
        is_free = not is_choice and any(use.target == general for use in updates)
        if is_free or not any(use.guards for use in updates):
            continue
        for target in sorted({general, *(use.target for use in own)}):
            # That rows start with one value says nothing about who may store the others.
            precedents = [use for use in own if use.target in (general, target)]
            if target == general:
                precedents += updates
            weakest = _weakest(use.guards for use in precedents)
            if weakest != _recorded_guards(recorded, target):
                recorded[target] = [",".join(sorted(guards)) for guards in weakest]
    return recorded


def lacks_guard(use: Use, recorded: Mapping[str, list[str]]) -> bool:
    """Return whether a use has weaker guards than each recorded one of the same target."""
    held = use.guards | use.implied
    # To write a computed value may be to write any constant.
    targets = (use.target, *(x for x in recorded if x.startswith(use.target + PART)))
    return not all(
        any(_is_as_strong(held, guards) for guards in _recorded_guards(recorded, target))
        for target in targets
    )


def _recorded_guards(recorded: Mapping[str, list[str]], target: str) -> list[Guards]:
    nearest = next((x for x in _with_general_ones(target) if x in recorded), None)
    if nearest is None:
        return _OPEN
    return [frozenset(filter(None, guards.split(","))) for guards in recorded[nearest]]


def _with_general_ones(target: str) -> Iterator[str]:
    while target:
        yield target
        target = target.rpartition(PART)[0]


def _overlap(a: str, b: str) -> bool:
    return a in _with_general_ones(b) or b in _with_general_ones(a)


def _is_as_strong(guards: Guards, others: Guards) -> bool:
    return all(is_implied(other, guards) for other in others)


def _weakest(alternatives: Iterable[Guards]) -> list[Guards]:
    kept: list[Guards] = []
    for guards in sorted({*alternatives}, key=lambda x: (len(x), sorted(x))):
        if not any(_is_as_strong(guards, other) for other in kept):
            kept.append(guards)
    return kept
