"""Derives code that fails unless some input lets a route do its work for this caller.

    if draft.salary < 0 { fail(422, "Too low.") }        // left out: a valid input passes
    if hr.has(req.user) { people.set(id, draft) }        if hr.has(req.user) { _works = true }
    redirect("/")                                        require _works

The work is any change that uses the input. A path without it turns the caller away, whatever it
responds. Code that is known is copied. Where the input chooses a branch, one of them must pass.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import cast

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, walk
from ..frontend.expansion.constant_defaults import as_argument
from ..frontend.program import Program
from ..resolve.access.policies import BYPASS
from ..resolve.code.bodies import Body
from ..resolve.code.callgraph import call_graph
from ..workflows import syntax as s
from .merged_rows import without_input
from .route_paths import Origin, Path, RouteValues, Work, has_node
from .route_refusals import (
    always_refuses,
    arm_statements,
    certain_operands,
    helper_of,
    necessary_parts,
    refuse_if_about_access,
)
from .statements import branch_of, with_discards
from .syntax import names_in

IS_REFUSED = "This is not possible."
AddHandler = Callable[[n.Cell, n.Handler], str]
"""Adds a handler to a cell, and returns the name that it has got."""
_COPIED = (BYPASS, "scan")
"""The annotations of a route that its checks need too."""
_WORKS = "_works"
_HELPER_DEPTH = 4


@dataclass
class _Branch:
    """The checks of some statements, and the `path` after them unless they never go on."""

    lines: s.Lines
    path: Path | None
    may_finish: bool = False


@dataclass
class _Helper:
    """The call of a helper's checks, if it has any, and the work that the helper does."""

    call: n.Call | None
    work: Work
    has_tested_caller: bool


class LaterChecks:
    """The checks of the last of some `calls`, which begin with the route.

    A handler `is_final` if the route ends with it. The checks of any other one return whether it
    has done its work, since its caller may do some too.
    """

    def __init__(
        self,
        program: Program,
        calls: Sequence[Body],
        add: AddHandler,
        fields: frozenset[str] = frozenset(),
        is_final: bool = True,
    ) -> None:
        self._program, self._calls, self._add, self._is_final = program, calls, add, is_final
        self._body = calls[-1]
        self._values = RouteValues(program, self._body, fields)
        self._helpers: dict[tuple[int, Work], _Helper] = {}
        self._needs_flag = self._only_computes = False
        self._tries = 0
        self._rejecting: set[str] = set()
        self.outcomes: set[Work] = set()
        """The work with which the handler can end."""
        self.has_tested_caller = True
        """Whether each way to its end has a check of the caller."""

    def of(self, start: Path) -> s.Lines:
        """Return the checks, without the last `return`. Raises InvalidPage."""
        self._only_computes = start.work is Work.DONE and not self._calls[1:]
        self._needs_flag = False
        lines = self._whole(start)
        if self._needs_flag:  # The first pass has not set it.
            lines = [s.let(_WORKS, n.Bool(False)), *self._whole(start)]
        if not self._is_final and self.work is Work.FLAGGED:
            return lines
        while lines and not self._may_fail(lines[-1]):
            lines.pop()
        return lines

    @property
    def work(self) -> Work:
        return next(iter(self.outcomes)) if len(self.outcomes) == 1 else Work.FLAGGED

    def _whole(self, start: Path) -> s.Lines:
        self.outcomes, self.has_tested_caller = set(), True
        *first, last = self._body.block.statements or [s.returning()]
        if isinstance(last, n.ExprStmt | n.If):
            last = n.Return(last.value if isinstance(last, n.ExprStmt) else last, span=last.span)
        return self._block([*first, last, s.returning()], start.copy()).lines

    def _may_fail(self, line: n.Node) -> bool:
        has_helper = not self._rejecting.isdisjoint(names_in([line]))
        return has_helper or may_reject(self._program, self._body, line)

    # --- statements -------------------------------------------------------------------------------

    def _block(self, written: Sequence[n.Stmt], path: Path) -> _Branch:
        whole = _Branch([], path)
        for line in written:
            own = self._statement(line, path)
            whole.lines += own.lines
            whole.may_finish |= own.may_finish
            if own.path is None:
                return replace(whole, path=None)
        return whole

    def _statement(self, line: n.Stmt, path: Path) -> _Branch:
        """Return the checks of a statement, and advance the path."""
        if always_refuses(self._program, self._body, [line]):
            return _Branch([_refusal()], None)
        value = line.value if isinstance(line, n.Let | n.Assign | n.Return | n.ExprStmt) else line
        origin = self._values.origin(line if isinstance(line, n.Assign) else value, path)
        is_known = origin is Origin.KNOWN
        if isinstance(value, n.If | n.Match) and not (is_known and bound_names(line)):
            own = self._choice(value, path, isinstance(line, n.Return))
        elif is_known:
            own = _Branch([s.do(line.value) if isinstance(line, n.Return) else line], path)
            path.has_tested_caller |= path.uses_caller(line) and self._may_fail(line)
        elif isinstance(line, n.Require):
            own = _Branch(self._requirement(line, path), path)
        elif (merged := without_input(self._values, line, path)) is not None:
            return _Branch(merged, path)
        else:
            own = self._left_out(line, origin, path)
        if isinstance(line, n.Let) or (isinstance(line, n.Assign) and not is_known):
            path.bind([line.name], origin, line if isinstance(line, n.Assign) else value)
            if origin is Origin.OPAQUE and own.lines:  # Its helper has tested the caller itself.
                path.of_caller -= {line.name}
        if isinstance(line, n.Return) and own.path is not None:
            end = self._end(path, is_fixed=is_known and self._is_early(line))
            return _Branch([*own.lines, *end.lines], None, own.may_finish or end.may_finish)
        return own

    def _is_early(self, line: n.Return) -> bool:
        branches = (x for x in self._body.block.statements if not isinstance(x, n.Return))
        return any(node is line for branch in branches for node in walk(branch))

    def _end(self, path: Path, is_fixed: bool = False) -> _Branch:
        """Return the code for a `return`. One that `is_fixed` is early, and has a known value."""
        work = Work.DONE if path.has_other_work and not path.is_in_branch else path.work
        if path.is_chosen and not self._is_final:
            work = Work.DONE  # Other input may take a path that has work.
        if self._only_computes and is_fixed and not (path.is_chosen or path.changed):
            work = Work.NONE
        self.outcomes.add(work)
        if self._is_final and work is Work.NONE:
            return _Branch([_refusal()], None)
        self.has_tested_caller &= path.has_tested_caller
        self._needs_flag |= work is Work.FLAGGED
        if not self._is_final:
            result = n.Name(_WORKS) if work is Work.FLAGGED else n.Bool(work is Work.DONE)
            return _Branch([s.returning(result)], None, True)
        test = [_required(n.Name(_WORKS))] if work is Work.FLAGGED else []
        return _Branch([*test, s.returning()], None, True)

    def _requirement(self, line: n.Require, path: Path) -> s.Lines:
        """Return the known parts of a `require` whose message or other parts are not."""
        lines: s.Lines = []
        for test in necessary_parts(line.constraint):
            origin = self._values.origin(test, path)
            if origin is Origin.OPAQUE:
                refuse_if_about_access(self._calls[0], test, line, path)
            if origin is Origin.KNOWN:
                lines.append(_required(test))
                path.has_tested_caller |= path.uses_caller(test)
            else:
                lines += self._operands(test, path)
        return lines

    def _left_out(self, line: n.Stmt, origin: Origin, path: Path) -> _Branch:
        """Return the checks that a statement which cannot be copied is certain to make."""
        is_loop = isinstance(line, n.For | n.While)
        if origin is Origin.OPAQUE and is_loop and has_node(line, n.Return, n.Require):
            refuse_if_about_access(self._calls[0], line, line, path)
        elif isinstance(line, n.For) and not (
            path.uses_input(line.iterable) or path.has_tested_caller
        ):
            for check in (node for node in walk(line) if isinstance(node, n.Require)):
                if path.uses_caller(check.constraint) and not path.uses_input(check.constraint):
                    refuse_if_about_access(self._calls[0], check.constraint, check, path)
        lines = self._operands(line, path, isinstance(line, n.Return) and self._is_final)
        for assignment in (node for node in walk(line) if isinstance(node, n.Assign)):
            path.bind([assignment.name], origin, line)
        may_succeed = is_loop and has_node(line, n.Return) and path.work is Work.DONE
        if self._values.commits(line) or may_succeed:
            end = self._end(path)
            return replace(end, lines=[*lines, *end.lines])
        return _Branch(lines, path)

    # --- expressions ------------------------------------------------------------------------------

    def _operands(self, code: n.Node, path: Path, is_result: bool = False) -> s.Lines:
        """Return the checks within some code that is left out, and note its effects."""
        followed: set[int] = set()
        uses_input = path.is_chosen or path.uses_input(code)
        result = code.value if isinstance(code, n.Return) and is_result else None
        lines = [*self._certain(code, path, followed, result)]
        own = (node for node in walk(code) if id(node) not in followed)
        if uses_input and self._values.leaves_trace(own):
            path.work = Work.DONE
        if uses_input:
            path.has_tested_input = True
        elif path.has_tested_input and not path.is_in_branch:
            path.has_other_work |= self._values.leaves_trace(walk(code))
        self._values.note_changes(code, path)
        return lines

    def _certain(
        self, node: n.Node, path: Path, followed: set[int], result: n.Node | None
    ) -> Iterator[n.Stmt]:
        """Yield the checks that evaluating a node always makes. Note the `followed` calls."""
        is_check = self._may_fail(node) or has_node(node, n.Propagate)
        if not (is_check or self._values.leaves_trace(walk(node))):
            return
        is_value = isinstance(node, n.Call | n.Binary | n.Match)
        if is_value and self._values.origin(node, path) is Origin.KNOWN:
            path.has_tested_caller |= path.uses_caller(node)
            yield s.do(cast("n.Expr", node))
            return
        match node:
            case n.Match(test, sugar=True) | n.Propagate(test) if is_check:  # as in `x ?? fail(…)`
                # The `?` after a request or a write passes on a failure, and not a decision.
                is_failure = type(node) is n.Propagate and self._values.leaves_trace(walk(test))
                if self._values.origin(test, path) is not Origin.INPUT and not is_failure:
                    refuse_if_about_access(self._calls[0], test, node, path)
            case n.Try(attempt) if not path.has_tested_caller and path.uses_input(attempt):
                inner = path.copy()
                if [*self._certain(attempt, inner, set(), None)] and inner.has_tested_caller:
                    refuse_if_about_access(self._calls[0], node, node, path)
        for operand in certain_operands(node):
            yield from self._certain(operand, path, followed, result)
        helper = helper_of(self._program, self._body, node)
        if helper and isinstance(node, n.Call) and len(self._calls) <= _HELPER_DEPTH:
            followed.add(id(node))
            yield from self._call(node, helper, path, node is result)

    def _call(self, call: n.Call, helper: Body, path: Path, is_result: bool) -> s.Lines:
        """Return the call of the checks of a helper that cannot be called whole."""
        if (key := (id(call), path.work)) not in self._helpers:
            is_final = is_result and path.work is Work.NONE
            self._helpers[key] = self._helper(call, helper, path, is_final)
        checks = self._helpers[key]
        path.has_tested_caller |= checks.has_tested_caller
        self._values.note_changes(call, path)
        if checks.call and checks.work is Work.FLAGGED and path.work is not Work.DONE:
            path.work = Work.FLAGGED
            return [s.when(checks.call, self._flag())]
        if checks.work is not Work.NONE:
            path.work = Work.DONE
        return [s.do(checks.call)] if checks.call else []

    def _helper(self, call: n.Call, helper: Body, path: Path, is_final: bool) -> _Helper:
        assert helper.handler is not None
        args = dict(zip(helper.params, call.args, strict=False))
        for param in helper.handler.params[len(call.args) :]:
            args[param.name] = as_argument(param.default or n.Unit(), param.type, self._program)
        origins = {name: self._values.origin(value, path) for name, value in args.items()}
        start = replace(
            path,
            unknown={name: x for name, x in origins.items() if x is not Origin.KNOWN},
            fields=frozenset(),
            of_caller=frozenset(name for name in args if path.uses_caller(args[name])),
            of_form=frozenset(name for name in args if path.uses_input(args[name])),
            has_tested_input=False,
            has_other_work=False,
            work=Work.NONE,
        )
        checks = LaterChecks(self._program, [*self._calls, helper], self._add, is_final=is_final)
        lines = checks.of(start)
        if is_final and checks.outcomes <= {Work.NONE}:
            return self._helper(call, helper, path, is_final=False)
        work = Work.DONE if is_final else checks.work
        if not lines:
            return _Helper(None, work, False)
        last = s.returning(None if is_final else n.Bool(work is Work.DONE))
        lines += [] if isinstance(lines[-1], n.Return) else [last]
        handler = checks_handler(helper.handler, f"_{helper.name.lstrip('_')}_checks", lines)
        name = f"{helper.cell.name}.{self._add(helper.cell, handler)}"
        self._rejecting.add(name)
        copy = s.call(name, *(args[param.name] for param in handler.params))
        return _Helper(copy, work, checks.has_tested_caller)

    def _flag(self) -> s.Lines:
        return [n.Assign(_WORKS, "=", n.Bool(True))] if self._needs_flag else []

    # --- branches ---------------------------------------------------------------------------------

    def _choice(self, choice: n.If | n.Match, path: Path, is_result: bool) -> _Branch:
        tests: list[n.Expr]
        written: list[Sequence[n.Stmt]]
        if isinstance(choice, n.If):
            tests, written = (
                [choice.condition],
                [choice.then.statements, branch_of(choice.otherwise)],
            )
        else:
            tests = [choice.subject, *(arm.guard for arm in choice.arms if arm.guard)]
            written = [arm_statements(arm.body) for arm in choice.arms]
        if is_result:
            written = [_returning(lines) for lines in written]
        origins = {self._values.origin(test, path) for test in tests}
        if origins == {Origin.KNOWN}:
            return self._known_choice(choice, written, path)
        origin = Origin.INPUT if Origin.INPUT in origins else Origin.OPAQUE
        before = path.copy()
        first = self._operands(tests[0], path)
        branches = self._alternatives(choice, written, origin, path)
        if origin is Origin.OPAQUE and any(branch.path is None for branch in branches):
            refuse_if_about_access(self._calls[0], tests[0], _exits(written, branches), before)
        whole = self._any_of(branches, path)
        return replace(whole, lines=[*first, *whole.lines])

    def _known_choice(
        self, choice: n.If | n.Match, written: list[Sequence[n.Stmt]], path: Path
    ) -> _Branch:
        starts = _starts(choice, Origin.KNOWN, path)
        branches = [*map(self._block, written, starts)]
        test = choice.condition if isinstance(choice, n.If) else choice.subject
        goes_on = self._join(branches, path)
        path.has_tested_caller |= path.uses_caller(test) and not all(x.path for x in branches)
        copy: n.Stmt
        if isinstance(choice, n.If):
            copy = s.when(test, *(branch.lines for branch in branches))
        else:
            pairs = zip(choice.arms, branches, strict=True)
            arms = tuple(replace(arm, body=_arm_body(branch.lines)) for arm, branch in pairs)
            copy = s.do(replace(choice, arms=arms))
        may_finish = any(branch.may_finish for branch in branches)
        return _Branch([copy], path if goes_on else None, may_finish)

    def _join(self, branches: Sequence[_Branch], path: Path) -> bool:
        """Advance a path over some branches, and return whether any of them goes on."""
        ends = [branch.path for branch in branches if branch.path]
        if ends:
            path.join(ends)
        for branch in branches:
            if branch.path and branch.path.work is Work.DONE and path.work is Work.FLAGGED:
                branch.lines += self._flag()
        return bool(ends)

    def _alternatives(
        self, choice: n.If | n.Match, written: list[Sequence[n.Stmt]], origin: Origin, path: Path
    ) -> list[_Branch]:
        """Return the checks of each branch of a choice that is not known, with its known guards."""
        is_choice = sum(not always_refuses(self._program, self._body, x) for x in written) > 1
        if is_choice:
            assigned = (node.name for node in walk(choice) if isinstance(node, n.Assign))
            path.bind(assigned, origin, choice)
        branches = []
        subject = choice.subject if isinstance(choice, n.Match) else choice.condition
        bound = (
            Origin.INPUT if self._values.origin(subject, path) is Origin.INPUT else Origin.OPAQUE
        )
        for number, start in enumerate(_starts(choice, bound, path)):
            start.is_chosen |= is_choice and origin is Origin.INPUT
            parts = necessary_parts(choice.condition, not number) if type(choice) is n.If else ()
            known = [part for part in parts if self._values.origin(part, start) is Origin.KNOWN]
            start.has_tested_caller |= any(map(start.uses_caller, known))
            branch = self._block(written[number], start)
            branches.append(replace(branch, lines=[*map(_required, known), *branch.lines]))
        return branches

    def _any_of(self, branches: Sequence[_Branch], path: Path) -> _Branch:
        """Return code that passes if the checks of one of some alternatives do."""
        going_on = [branch for branch in branches if branch.path]
        finishing = [branch for branch in branches if branch.may_finish and not branch.path]
        may_finish = any(branch.may_finish for branch in branches)
        lines: s.Lines = [s.let("_", _attempt(branch.lines)) for branch in finishing]
        if not going_on:
            return _Branch([*lines, _refusal()], None, may_finish)
        if not going_on[1:]:  # It stays outside of a `try`, since later code may rely on its tests.
            declared = (line.name for line in going_on[0].lines if isinstance(line, n.Let))
            shadowed = dict.fromkeys(declared, Origin.OPAQUE)
            self._join(going_on, path)
            path.unknown = shadowed | path.unknown
            return _Branch([*lines, *going_on[0].lines], path, may_finish)
        free = [x for x in going_on if not (x.may_finish or any(map(self._may_fail, x.lines)))]
        best = [x for x in free if x.path and x.path.work is Work.DONE]
        self._join(going_on, path)
        if best:
            path.work = Work.DONE
        tried = [x for x in going_on if x.lines and (x.may_finish or not best)]
        outcomes = [f"_outcome{self._tries + number}" for number in range(len(tried))]
        self._tries += len(tried)
        lines += (s.let(name, _attempt(x.lines)) for name, x in zip(outcomes, tried, strict=True))
        if not free:
            lines.append(_required(s.either(*(s.is_absent(s.field(x, "error")) for x in outcomes))))
        return _Branch(lines, path, may_finish)


def _starts(choice: n.If | n.Match, origin: Origin, path: Path) -> list[Path]:
    """Return the path at the start of each branch, with the variables of its patterns."""
    if isinstance(choice, n.If):
        return [path.branch(), path.branch()]
    starts = [path.branch() for _ in choice.arms]
    for arm, start in zip(choice.arms, starts, strict=True):
        nodes = (*walk(pattern) for pattern in arm.patterns)
        start.bind((*bound_names(node) for node in nodes), origin, choice.subject)
    return starts


def _returning(lines: Sequence[n.Stmt]) -> Sequence[n.Stmt]:
    """Return the statements of a branch whose value is the result of its handler."""
    match lines:
        case [*first, n.ExprStmt(value) | (n.If() as value)]:
            return [*first, n.Return(value, span=value.span)]
    return lines


def _exits(written: Sequence[Sequence[n.Stmt]], branches: Sequence[_Branch]) -> n.Block:
    """Return the last statements of the branches that do not go on."""
    pairs = zip(written, branches, strict=True)
    return s.block(lines[-1] for lines, branch in pairs if branch.path is None)


def _arm_body(lines: s.Lines) -> n.Block:
    return s.block([*with_discards(lines, frozenset([_WORKS])), s.do(n.Unit())])


def _attempt(lines: s.Lines) -> n.Try:
    """Return a `try` of some statements. Its operand must be an expression, such as a `match`."""
    return n.Try(n.Match(n.Unit(), (n.Arm((n.Wildcard(),), None, _arm_body(lines)),)))


def _required(test: n.Expr) -> n.Require:
    return s.require(test, 403, s.text(IS_REFUSED))


def _refusal() -> n.Require:
    return s.reject(403, s.text(IS_REFUSED))


def may_reject(program: Program, body: Body, line: n.Node) -> bool:
    """Return whether some code of a body, or anything that it calls, has a `require`."""
    graph = call_graph(program)
    calls = (edge.callee for node in walk(line) for edge in graph.edges_at(body, node))
    code = (line, *(callee.root for callee in graph.reachable(calls)))
    return any(has_node(root, n.Require) for root in code)


def checks_handler(original: n.Handler, name: str, lines: s.Lines) -> n.Handler:
    """Return a handler that runs some checks with the rights of the one that they are from."""
    used = [param for param in original.params if param.name in names_in(lines)]
    params = tuple(replace(param, type=s.plain(param.type), default=None) for param in used)
    rights = tuple(word for word in _COPIED if word in original.annotations)
    return n.Handler(name, params, rights, s.block(with_discards(lines)))
