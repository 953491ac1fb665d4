"""Decides which handlers of test cells run as part of the test block that calls them.

    on note_by(user: String) { as_user(user) add() }    →    a `ScenarioHelper`
    on seed() [bypass_policies] { notes.set(1, "a") }   →    unchanged: one transaction

A helper that could be either is a transaction if tests call it only by its bare name, because
released tests rely on its rollback and on the policies in it. See design/tooling.md.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import replace
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names
from ...frontend.catalogue.builtins import IN_TESTS, SETTING, TEST_REQUEST
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program, sections
from .bodies import Body, handler_bodies
from .each_loops import has_each
from .name_resolution import HandlerCall, UnresolvedCall, resolve


class HelperCall(NamedTuple):
    """A call of a handler of a test cell, or a job for one."""

    caller: Body
    node: n.Call | n.Later
    helper: Body

    @property
    def is_qualified(self) -> bool:
        return "." in self.node.name

    @property
    def is_from_program(self) -> bool:
        return self.caller.cell.kind != "test"

    def misuse(self, code: str, severity: Severity) -> Diagnostic:
        """Return the diagnostic for a call that `is_from_program`."""
        message = f"'{self.node.name}' is a test helper, which does not belong in a built package"
        fix = f"move '{self.helper.name}' from `cell test {self.helper.cell.name}` to another cell"
        return Diagnostic(code, severity, message, self.node.site, fix=fix)


def has_helpers(program: Program) -> bool:
    """Return whether a test cell has a handler."""
    return any(cell.kind == "test" and sections(cell, n.Handler) for cell in program.cells)


def without_helpers(program: Program) -> Program:
    """Return the program for a package. Its tests go with the helpers, which they may call.

    A released program may itself call a helper. It gets a warning, and keeps its test cells.
    """
    if not has_helpers(program) or any(call.is_from_program for call in helper_calls(program)):
        return program
    return program.with_cells(tuple(cell for cell in program.cells if cell.kind != "test"))


def with_fixtures_as_test_cells(tested: Program, deployed: Program) -> Program | None:
    """Return `tested` with each cell that its test files add as a `cell test`.

    A further live cell could change verdicts, which must be about what is `deployed`. Return None
    if one has more than handlers.
    """
    names = {cell.name for cell in deployed.live}
    added = {id(cell): cell for cell in tested.live if cell.name not in names}
    if not added:
        return tested
    cells = []
    for cell in tested.cells:
        if id(cell) not in added:
            cells.append(cell)
        elif all(type(part) in (n.Handler, n.Scale) for part in cell.sections):
            cells.append(replace(cell, kind="test", sections=tuple(sections(cell, n.Handler))))
        else:
            return None
    return tested.with_cells(tuple(cells))


def helper_calls(program: Program) -> Iterator[HelperCall]:
    """Yield each call of a helper, from any cell."""
    if not has_helpers(program):
        return
    resolution = resolve(program)
    for body in resolution.bodies():
        for node in resolution.written(body.root):
            if isinstance(node, n.Later):
                callee = resolution.handler(body.cell, node.name)
            elif isinstance(node, n.Call):
                target = resolution.function(body, node)
                callee = target.body if isinstance(target, HandlerCall) else None
            else:
                continue
            if callee is not None and callee.cell.kind == "test":
                yield HelperCall(body, node, callee)


def with_scenario_helpers(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with its `ScenarioHelper`s, and the errors in the uses of helpers."""
    if not has_helpers(program):
        return program, []
    helpers = _Helpers(program)
    return _with_marked(program, helpers.in_scenarios()), list(helpers.errors())


def promoted_calls(program: Program) -> list[HelperCall]:
    """Return the bare calls in tests that are no transaction only because of other callers."""
    return _Helpers(program).promoted_calls() if has_helpers(program) else []


def with_most_scenario_helpers(program: Program) -> Program:
    """Make each helper that needs no transaction a `ScenarioHelper`, so its calls can be traced."""
    if not has_helpers(program):
        return program
    helpers = _Helpers(program)
    return _with_marked(program, helpers.bodies.keys() - helpers.need_transaction)


class _Helpers:
    """The helpers of a program and their calls. Each is identified by the id of its block."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._resolution = resolve(program)
        cells = (cell for cell in program.cells if cell.kind == "test")
        self.bodies = {id(body.root): body for cell in cells for body in handler_bodies(cell)}
        self._calls = list(helper_calls(program))
        self._callees: dict[int, list[int]] = defaultdict(list)
        self._callers: dict[int, list[int]] = defaultdict(list)
        self._called_by_tests: set[int] = set()
        self._calls_in_transactions: list[HelperCall] = []
        for call in self._calls:
            caller, helper = id(call.caller.root), id(call.helper.root)
            if caller in self.bodies:
                self._callees[caller].append(helper)
                self._callers[helper].append(caller)
            elif call.caller.kind == "test":
                self._called_by_tests.add(helper)
            else:
                self._calls_in_transactions.append(call)

        with_features = (key for key, body in self.bodies.items() if any(self._test_features(body)))
        self._need_test = _closure(with_features, self._callers)
        transactions = [key for key, body in self.bodies.items() if self._transaction_feature(body)]
        transactions += (id(call.helper.root) for call in self._calls_in_transactions)
        self.need_transaction = _closure(transactions, self._callees)

    def in_scenarios(self) -> set[int]:
        """Return the helpers that run as part of a test block."""
        qualified = {id(call.helper.root) for call in self._calls if call.is_qualified}
        candidates = _closure(self._need_test | qualified, self._callees)
        transactions = _closure(self._called_by_tests - candidates, self._callees)
        # The callers that this adds are unused, but are compiled all the same.
        return _closure(candidates - transactions - self.need_transaction, self._callers)

    def promoted_calls(self) -> list[HelperCall]:
        return [
            call
            for call in self._calls
            if call.caller.handler is None and not call.is_qualified
            if call.helper.is_test and not self._has_test_feature(call.helper)
        ]

    def _has_test_feature(self, helper: Body) -> bool:
        """Return whether a helper that is already a `ScenarioHelper` has to be one."""
        reached = (self.bodies[key] for key in _closure([id(helper.root)], self._callees))
        nodes = (*self._resolution.written(body.root) for body in reached)
        calls_builtin = any(isinstance(x, n.Call) and x.name in IN_TESTS for x in nodes)
        return calls_builtin or id(helper.root) in self._need_test

    def errors(self) -> Iterator[Diagnostic]:
        deployed = self._program.imports.loaded_by(self._program.source)
        for call in self._calls_in_transactions:
            needs_test = id(call.helper.root) in self._need_test
            if call.is_from_program:
                in_test_file = self._program.imports.files and (
                    call.caller.cell.span.source in deployed
                    and call.helper.cell.span.source not in deployed
                )
                # Any other such call works, so `check` only warns.
                if needs_test or call.is_qualified or in_test_file:
                    yield call.misuse("E445", Severity.ERROR)
            elif needs_test:
                message = f"helper '{call.node.name}' can run only as part of a test block"
                yield _conflict(message, call.node, 'call it in a `test "…" { … }` block')
        for key, body in self.bodies.items():
            if key in self._need_test and (reason := self._transaction_feature(body)):
                node, feature = next(self._test_features(body, self._need_test))
                message = (
                    f"helper '{body.name}' cannot {feature}: its {reason} makes it one transaction"
                )
                yield _conflict(message, node, f"move what needs {reason} to a helper of its own")

    def _test_features(
        self, body: Body, helpers: Set[int] = frozenset()
    ) -> Iterator[tuple[n.Node, str]]:
        """Yield what only a test block can do, with a description. Calling `helpers` counts."""
        nodes = self._resolution.written(body.root)
        variables = {*body.params, *(*bound_names(node) for node in nodes)}
        for node in nodes:
            match node:
                case n.Ensure() if node.is_assertion:
                    yield node, "use `assert`"
                case n.Call(SETTING.name, (_, _, _)):
                    yield node, "assign a setting"
                case n.Call(name) if name == TEST_REQUEST:
                    yield node, "omit a `Request`"
                case n.Later(name):
                    job = self._resolution.handler(body.cell, name)
                    if job is not None and id(job.root) in helpers:
                        yield node, f"enqueue `{name}`"
                case n.Call(name):
                    match self._resolution.function(body, node):
                        case UnresolvedCall() if name in IN_TESTS and name not in variables:
                            yield node, f"call `{name}`"
                        case HandlerCall(callee) if id(callee.root) in helpers:
                            yield node, f"call `{name}`"
                        case HandlerCall(callee) if self._is_several_transactions(callee):
                            yield node, f"call `{name}`, which uses `each`"

    def _is_several_transactions(self, body: Body) -> bool:
        return has_each(self._resolution.written(body.root))

    def _transaction_feature(self, body: Body) -> str | None:
        """Describe what a helper has that a test block cannot have, or return None."""
        assert body.handler is not None
        if body.handler.annotations:
            return f"`[{body.handler.annotations[0]}]`"
        if isinstance(body.handler, n.Workflow):
            return "`workflow`"
        for node in self._resolution.written(body.root):
            if isinstance(node, n.Each | n.Later | n.Emit | n.PythonCall):
                return f"`{type(node).__name__.lower()}`"
        return None


def _conflict(message: str, node: n.Node, fix: str) -> Diagnostic:
    return Diagnostic("E446", Severity.ERROR, message, node.site, fix=fix)


def _closure(start: Iterable[int], edges: Mapping[int, list[int]]) -> set[int]:
    """Return `start` and everything that `edges` lead to from there."""
    reached = set(start)
    pending = list(reached)
    while pending:
        added = set(edges.get(pending.pop(), ())) - reached
        reached |= added
        pending += added
    return reached


def _with_marked(program: Program, helpers: Set[int]) -> Program:
    def marked(section: n.Section) -> n.Section:
        if not (isinstance(section, n.Handler) and id(section.body) in helpers):
            return section
        fields = (getattr(section, name) for name in n.Handler.__match_args__)
        return n.ScenarioHelper(*fields, span=section.span)

    cells = (
        replace(cell, sections=tuple(map(marked, cell.sections))) if cell.kind == "test" else cell
        for cell in program.cells
    )
    return program.with_cells(tuple(cells))
