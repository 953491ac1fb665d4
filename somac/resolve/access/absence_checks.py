"""Finds the checks that pass when a row is missing, and so also when a policy hides it.

    require !bans.has(req.user) else 403 "banned"

A call that fails or does less without a row merely relies on the policy. See design/verifier.md.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program, sections, tracked
from ..annotations.access_control import PUBLIC
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.effects import Operation, combined, effects_of
from ..code.page_parts import adds_no_check, guards_nothing, only_draws
from ..code.scopes import Var
from ..code.string_tables import table_entries
from . import absence_values as a
from .absence_values import EMPTY, UNKNOWN, Flow, Outcome, opaque, truth_of
from .policies import followed_slot, is_per_user, restricting
from .rights import is_exempt, rights_of

REQUEST_TEXT = "caller"
USER_TEXT = f"{REQUEST_TEXT}.user"
_ITEM_TEXT = "item"
_LONGEST_TEXT = 200  # texts can double with each `let`
_INLINED_CALLS = 400  # per entry; beyond it, every read of a callee counts as a check
_WHEN_MISSING: dict[str, Outcome] = {"get": None, "has": False, "delete": False, "len": 0}
_WHEN_MISSING |= dict.fromkeys(("values", "keys", "list", "history"), EMPTY)
ACTIONS = (Effect.CHANGES | Effect.SEND) & ~Effect.COMMIT


@dataclass(eq=False)
class HiddenRead:
    """The `nodes` that look up one `key` of a protected slot, or else list it.

    A listing is searched for the caller in `column`, if that is set. A key `is_stored` if the call
    also sets it, which fails for a hidden row. `per_user` has the handlers with that annotation
    that are running at the read.
    """

    slot: n.Slot
    key: Flow | None
    nodes: list[n.Node] = field(default_factory=list)
    column: str | None = None
    is_stored: bool = False
    per_user: tuple[Body, ...] = ()


class AbsenceCheck(NamedTuple):
    """A `condition` that may let a call of `entry` go on because a read has found nothing.

    If it `is_certain`, that is the only way in which the read affects it. `lets` are the statements
    directly before it through which the row reaches it, or None if it comes from further away.
    The condition of a `for` is the loop itself.
    `per_user` has the handlers with that annotation that are running at the read or the condition.
    A loop `only_guards_items` if its rejections are all in helpers that act, so that a missing row
    skips the action together with its guard. A condition that `is_handover` is no test itself, but
    passes a value to a job or a later step, which may test it. One that `is_incidental` avoids
    only the rejections of helpers that use slots, such as the 404 of a lookup for the response.
    One that `skips_write` is a write that the call leaves out without the row, and yet succeeds.
    """

    entry: Body
    read: HiddenRead
    condition: n.Node
    is_certain: bool
    lets: tuple[n.Let, ...] | None = None
    per_user: tuple[Body, ...] = ()
    only_guards_items: bool = False
    is_handover: bool = False
    is_incidental: bool = False
    skips_write: bool = False


def absence_checks(program: Program) -> list[AbsenceCheck]:
    """Return the checks of all calls that run under policies.

    A call that never has a user can miss any row, so each of its reads counts as a check.
    """
    return _findings(program)[0]


def deciding_reads(program: Program) -> list[AbsenceCheck]:
    """Return the ways in which a missing row may decide what a call writes.

    These are most checks, and the writes and jobs whose values, such as a sum or a default, rest on
    the row. The `condition` is then that operation.
    """
    return _findings(program)[1]


@per_program
def _findings(program: Program) -> tuple[list[AbsenceCheck], list[AbsenceCheck]]:
    entries = (x for x in rights_of(program).entries if not adds_no_check(program, x))
    findings = [_findings_of(program, entry) for entry in entries]
    return [*checks for checks, _ in findings], [*reads for _, reads in findings]


@tracked
def _findings_of(program: Program, body: Body) -> tuple[list[AbsenceCheck], list[AbsenceCheck]]:
    finder = _Finder(program, body)
    return finder.checks(), finder.deciding_reads()


_Armed = tuple[str, AbsenceCheck, Effect]


class _Exit(NamedTuple):
    """The end of a branch: its value, and the reads that must have found a row to get there."""

    value: Flow
    present: frozenset[str] | None  # None if nothing gets there
    first_reads: frozenset[str] = frozenset()  # those that no earlier code has made


class _SlotWrite(NamedTuple):
    """A write of a protected `row`, which takes effect only if the `needed` reads find theirs."""

    node: n.Node
    slot: n.Slot
    row: str
    needed: frozenset[str]


@dataclass
class _Frame:
    body: Body
    variables: dict[Var | None, Flow]
    returns: list[_Exit] = field(default_factory=list)
    tested: list[Flow] = field(default_factory=list)
    lets: tuple[n.Let, ...] = ()


class _Finder:
    """Follows the reads of one entry through its variables, branches and helpers."""

    def __init__(self, program: Program, entry: Body) -> None:
        self._program, self._entry, self._effects = program, entry, effects_of(program)
        self._resolution = self._effects.resolution
        self._reads: dict[str, HiddenRead] = {}
        self._found: list[AbsenceCheck] = []
        self._writes: list[AbsenceCheck] = []
        self._slot_writes: list[_SlotWrite] = []
        self._present: frozenset[str] | None = frozenset()
        self._armed: list[_Armed] = []
        """The checks that count as soon as one of some effects follows without the row."""
        self._frames: list[_Frame] = []
        self._column: str | None = None
        self._numbers, self._calls = count(), 0

    def checks(self) -> list[AbsenceCheck]:
        entry = self._entry
        requests = self._program.requests(entry.handler) if entry.handler else ()
        self._call(
            entry, [Flow(REQUEST_TEXT) if x in requests else self._new() for x in entry.params]
        )
        if rights_of(self._program).is_anonymous(entry):
            return [AbsenceCheck(entry, read, read.nodes[0], True) for read in self._reads.values()]
        return list({(x.read, id(x.condition), x.lets): x for x in self._found}.values())

    def deciding_reads(self) -> list[AbsenceCheck]:
        """Call this after `checks`. `partial_loops` judges the loops that act on each row."""
        direct = (x for x in self._found if not (x.only_guards_items or x.is_incidental))
        return [*direct, *self._writes, *self._skipped_writes()]

    def _skipped_writes(self) -> Iterator[AbsenceCheck]:
        """Yield the writes that need a row, where a user's own rows cannot be all that is meant.

        That is so for a public route that ignores its caller, such as a webhook, and for a call
        that writes another row of the slot anyway, such as a transfer.
        """
        handler, unconditional = self._entry.handler, self._present or frozenset()
        is_public = handler is not None and PUBLIC in handler.annotations
        ignores_caller = is_public and handler is not None and not self._program.requests(handler)
        for write in self._slot_writes:
            for name in sorted(write.needed - unconditional):
                read = self._reads[name]
                is_half_done = write.row == name and any(
                    other.slot is write.slot and other.row != name and other.needed <= unconditional
                    for other in self._slot_writes
                )
                if read.key and (ignores_caller or is_half_done):
                    check = AbsenceCheck(self._entry, read, write.node, False)
                    yield check._replace(per_user=read.per_user, skips_write=True)

    def _new(self, *operands: Flow) -> Flow:
        return opaque(f"#{next(self._numbers)}", operands)

    def _per_user_handlers(self) -> tuple[Body, ...]:
        return tuple(frame.body for frame in self._frames if is_per_user(frame.body))

    def _var(self, node: n.Node) -> Var | None:
        return self._resolution.scopes(self._frames[-1].body).var(node)

    # --- Expressions ------------------------------------------------------------------------------

    def _value(self, node: n.Node | None) -> Flow:
        if node is None or self._present is None:
            return Flow("()", constant=None)
        if guards_nothing(node) or table_entries(node):
            return self._new()
        flow = self._statement(node) if isinstance(node, n.Stmt) else self._expression(node)
        if not flow.absent and len(flow.text) <= _LONGEST_TEXT:
            return flow
        absent = {
            x: outcome for x, outcome in flow.absent.items() if x not in (self._present or ())
        }
        text = flow.text if len(flow.text) <= _LONGEST_TEXT else self._new().text
        return flow._replace(text=text, absent=absent)

    def _expression(self, node: n.Node) -> Flow:
        match node:
            case n.Unit():
                return self._value(None)
            case n.Int(value) | n.Bool(value):
                return Flow(repr(value), constant=value)
            case n.Str(text) if literal_string(node) is not None:
                return Flow(repr(text), constant=text)
            case n.Name() if var := self._var(node):
                return self._frames[-1].variables.get(var) or self._new()
            case n.Name(name) if name in self._program.variants:
                return Flow(name, constant=name)
            case n.Not(operand) | n.Unary("!", operand):
                inner = self._value(operand)
                return Flow(f"!{inner.text}", {x: a.negation(y) for x, y in inner.absent.items()})
            case n.Binary():
                return self._binary(node)
            case n.Block(statements):
                return self._block(statements)
            case n.Match():
                return self._match(node)
            case n.Lambda():
                return self._lambda(node)
            case n.Try(body):
                before = self._present
                result = self._value(body)
                needed, self._present = (self._present or frozenset()) - (before or set()), before
                return self._new(result, Flow("", dict.fromkeys(sorted(needed))))
        return self._operation(node)

    def _binary(self, node: n.Binary) -> Flow:
        left, before = self._value(node.left), self._present
        if node.op in ("&&", "||"):
            self._present = self._given(left, node.op == "&&")
        right = self._value(node.right)
        if node.op in ("&&", "||", "??"):
            self._present = before
        for one, other in ((left, right), (right, left)):
            if one.text == USER_TEXT and other.text.startswith(_ITEM_TEXT):
                self._column = other.text.removeprefix(_ITEM_TEXT)
        reads = (*left.absent, *right.absent)
        absent = {read: a.of_operator(node.op, left, right, read) for read in reads}
        return Flow(f"({left.text} {node.op} {right.text})", absent)

    def _operation(self, node: n.Node) -> Flow:
        """Evaluate a node that evaluates all its operands first."""
        body, name, operands = self._frames[-1].body, getattr(node, "name", ""), children(node)
        operation = self._effects.at(body, node)
        if operation and operation.slot:
            operands = list(operation.args)
        elif isinstance(node, (n.Call, n.Later, n.Emit)):
            operands = list(node.args)
        args = [self._value(operand) for operand in operands]
        if isinstance(node, n.Call) and (var := self._var(node)):
            args.append(self._frames[-1].variables.get(var) or self._new())
        result = a.of_builtin(name, _text(node, name, args) or self._new().text, args)
        self._note_search(name, args)
        for edge in self._effects.graph.edges_at(body, node):
            returned = self._call(edge.callee, args[len(args) - len(edge.args) :])
            if edge.callee.kind == "guard":
                self._require(node, returned)
            result = returned if edge.kind == "call" else self._new(result, returned)
        if isinstance(node, n.ListLit):
            parts = tuple(one.text for one in args)
            return result._replace(parts=parts, constant=UNKNOWN if args else EMPTY)
        if isinstance(node, n.Propagate):
            self._arm(node, result, True, ACTIONS)
        return self._performed(operation, args, self._new(result)) if operation else result

    def _note_search(self, name: str, args: list[Flow]) -> None:
        """Record the column in which a builtin searches a listing for the caller."""
        listed = (
            [x for x, outcome in args[0].absent.items() if outcome == EMPTY] if args[1:] else []
        )
        column = "" if listed and args[-1].text == USER_TEXT else self._column
        if column == "" and name.endswith("_by"):
            column = f".{args[1].constant}"
        if column is not None:
            for read in listed:
                self._reads[read].column = column

    def _performed(self, operation: Operation, args: list[Flow], result: Flow) -> Flow:
        self._trigger(operation.effects)
        if operation.effects & (Effect.WRITE_SLOT | Effect.ENQUEUE):
            self._note_write(operation.node, args)
        slot, outcome = self._read_by(operation)
        sees_all = any(is_exempt(frame.body) for frame in self._frames)
        if slot is None or sees_all or not restricting(self._program, slot):
            return result
        name = f"{id(slot)}[{args[0].text if args else self._new().text}]"
        if operation.effects & Effect.WRITE_SLOT and self._present is not None:
            needed = self._present | ({name} if operation.name == "delete" else set())
            self._slot_writes.append(_SlotWrite(operation.node, slot, name, needed))
        if operation.name in ("set", "append"):
            if name in self._reads:
                self._reads[name].is_stored = True
            return result
        read = self._reads.setdefault(name, HiddenRead(slot, args[0] if args else None))
        read.nodes.append(operation.node)
        read.per_user = self._per_user_handlers()
        self._column = self._column if args else None
        return Flow(f"{operation.name} {name}", {**result.absent, name: outcome})

    def _note_write(self, node: n.Node, args: list[Flow]) -> None:
        for name in dict.fromkeys(*arg.absent for arg in args):
            read = self._reads[name]
            per_user = (*read.per_user, *self._per_user_handlers())
            self._writes.append(AbsenceCheck(self._entry, read, node, False, per_user=per_user))

    def _read_by(self, operation: Operation) -> tuple[n.Slot | None, Outcome]:
        """Return the slot whose policies apply to an operation, and its result for a hidden row."""
        if operation.slot:
            return operation.slot[1], _WHEN_MISSING.get(operation.name, UNKNOWN)
        cell = self._resolution.machine_cell(operation.body.cell)
        if cell is None or not operation.effects & Effect.READ_STATE:
            return None, UNKNOWN
        named = self._resolution.named_machine(operation.body.cell, operation.args)
        machine = named or sections(cell, n.Machine)[0]
        outcome = machine.initial if operation.name == "get_status" else UNKNOWN
        return followed_slot(cell, machine), outcome

    # --- Calls ------------------------------------------------------------------------------------

    def _call(self, body: Body, args: Sequence[Flow]) -> Flow:
        is_running = any(frame.body.root is body.root for frame in self._frames)
        # Without policies, a body can only miss the rows that its caller has read for it.
        is_unaffected = is_exempt(body) and not any(arg.absent for arg in args)
        if is_unaffected or is_running or only_draws(self._program, body):
            self._trigger(self._effects.summary(body))
            return self._new(*args)
        self._calls += 1
        if self._calls > _INLINED_CALLS:
            for operation, _ in self._effects.reached(body, Effect.IMPURE):
                read = self._performed(operation, [self._new()], self._new())
                self._require(operation.node, self._new(read, *args))
            return self._new(*args)
        parameters = self._resolution.scopes(body).function.variables[: len(body.params)]
        return self._enter(_Frame(body, dict(zip(parameters, args, strict=False))), body.root)

    def _lambda(self, node: n.Lambda) -> Flow:
        outer, before = self._frames[-1], self._present
        variables = {**outer.variables, self._var(node): Flow(_ITEM_TEXT)}
        copies = self._resolution.scopes(outer.body).functions[id(node)].copies
        variables |= {copy: variables[var] for var, copy in copies.items() if var in variables}
        result, self._present = self._enter(_Frame(outer.body, variables), node.body), before
        return Flow(self._new().text, result.absent)

    def _enter(self, frame: _Frame, root: n.Node) -> Flow:
        self._frames.append(frame)
        armed = len(self._armed)
        last = _Exit(self._value(root), self._present)
        self._frames.pop()
        # A `return` skips only the rest of its own body, but a failure all that follows.
        self._armed[armed:] = [one for one in self._armed[armed:] if one[2] is Effect.IMPURE]
        return self._merged([*frame.returns, last], frame.tested)

    def _merged(self, exits: list[_Exit], tested: Sequence[Flow]) -> Flow:
        """Continue after whichever of some branches has run, as the `tested` values decide."""
        reached = [(value, present) for value, present, _ in exits if present is not None]
        self._present = frozenset.intersection(*(x for _, x in reached)) if reached else None
        if len(reached) == 1:
            return reached[0][0]
        merged, absent = self._new(*tested, *(value for value, _ in reached)), {}
        for read in merged.absent:
            values = [value for value, present in reached if read not in present]
            if any(read in one.first_reads and read in one.value.absent for one in exits):
                values = [value for value in values if read in value.absent]  # others skip it
            outcomes = {value.without(read) for value in values}
            absent[read] = outcomes.pop() if len(outcomes) == 1 else UNKNOWN
        return merged._replace(absent=absent)

    # --- Statements -------------------------------------------------------------------------------

    def _block(self, statements: Sequence[n.Stmt]) -> Flow:
        frame, last, lets = self._frames[-1], self._value(None), tuple[n.Let, ...]()
        for statement in statements:
            frame.lets = lets
            last = self._value(statement)
            lets = (*lets, statement) if isinstance(statement, n.Let) else ()
        frame.lets = ()
        return last

    def _statement(self, node: n.Stmt) -> Flow:
        frame = self._frames[-1]
        match node:
            case n.ExprStmt(value):
                return self._value(value)
            case n.If(test, then, otherwise):
                return self._branch(test, self._value(test), then, otherwise)
            case n.Let(value=value):
                frame.variables[self._var(node)] = self._value(value)
            case n.Assign(value=value):
                old = frame.variables.get(self._var(node)) or self._new()
                frame.variables[self._var(node)] = self._new(old, self._value(value), *frame.tested)
            case n.Return(value):
                frame.returns.append(_Exit(self._value(value), self._present))
                self._present = None
            case n.Require(test) | n.Ensure(test):
                self._require(test, self._value(test))
            case n.Break() | n.Continue():
                self._present = None
            case n.For() | n.While():
                self._loop(node)
            case _:
                return self._operation(node)
        return self._value(None)

    def _loop(self, node: n.For | n.While) -> None:
        assigns = any(isinstance(one, n.Assign) for one in walk(node.body))
        for _ in range(1 + assigns):  # The second iteration sees what the first has assigned.
            head = node.iterable if isinstance(node, n.For) else node.condition
            test = self._value(head)
            if isinstance(node, n.For):
                self._frames[-1].variables[self._var(node)] = opaque(_ITEM_TEXT, [test])
                has_items = {x: y != EMPTY and UNKNOWN for x, y in test.absent.items()}
                items, test = test, Flow("", has_items)
                self._branch(node, test, node.body, None)
                self._note_search("", [items, test])
            else:
                self._branch(node, test._replace(constant=UNKNOWN), node.body, None)

    def _match(self, node: n.Match) -> Flow:
        subject, exits, frame = self._value(node.subject), [], self._frames[-1]
        tests, armed, first = [], list[_Armed](), len(self._armed)
        for at, arm in enumerate(node.arms):
            for binding in (x for pattern in arm.patterns for x in walk(pattern) if self._var(x)):
                is_whole = binding is arm.patterns[0]
                frame.variables[self._var(binding)] = subject if is_whole else self._new(subject)
            test = _pattern_test(arm.patterns, subject)
            if arm.guard is not None:
                guard = self._value(arm.guard)
                reads = (*test.absent, *guard.absent)
                test = Flow("", {x: a.of_operator("&&", test, guard, x) for x in reads})
            tests.append(test)
            armed += self._exits(node, test, [arm.body], [x.body for x in node.arms[at + 1 :]])
            exits.append(self._side(node, test, True, arm.body))
            self._present = self._given(test, False)
            self._arm(node, test, False, ACTIONS)
        self._armed[first:] = [x for x in self._armed[first:] if x[1].condition is not node] + armed
        return self._merged(exits, tests)

    def _branch(self, node: n.Node, test: Flow, then: n.Node, otherwise: n.Node | None) -> Flow:
        frame, lets = self._frames[-1], self._frames[-1].lets
        self._armed += self._exits(node, test, [then], [otherwise] if otherwise else [])
        first, frame.lets = self._side(node, test, True, then), lets
        return self._merged([first, self._side(node, test, False, otherwise)], [test])

    def _side(self, node: n.Node, test: Flow, holds: bool, code: n.Node | None) -> _Exit:
        """Run the code for one outcome of a test. Acting because a row is missing is a check."""
        before, start = self._present, len(self._armed)
        self._frames[-1].tested.append(test)
        self._arm(node, test, holds, ACTIONS)
        end, self._present = len(self._armed), self._given(test, holds)
        earlier = frozenset(self._reads)
        result = _Exit(self._value(code), self._present, frozenset(self._reads) - earlier)
        del self._armed[start:end]
        self._present = before
        return result

    # --- Checks -----------------------------------------------------------------------------------

    def _given(self, test: Flow, holds: bool) -> frozenset[str] | None:
        """Return the reads that have found a row if a test has this outcome."""
        if self._present is None or test.constant is (not holds):
            return None
        return self._present | {x for x, outcome in test.absent.items() if outcome is (not holds)}

    def _require(self, node: n.Node, test: Flow) -> None:
        self._found += (check for _, check in self._favouring(node, test, True))
        self._present = self._given(test, True)

    def _arm(self, node: n.Node, test: Flow, holds: bool, wanted: Effect) -> None:
        self._armed += ((read, check, wanted) for read, check in self._favouring(node, test, holds))

    def _trigger(self, effects: Effect) -> None:
        for read, check, wanted in self._armed:
            if effects & wanted and self._present is not None and read not in self._present:
                self._found.append(check)

    def _exits(
        self, node: n.Node, test: Flow, then: list[n.Node], otherwise: list[n.Node]
    ) -> Iterator[_Armed]:
        """Yield the checks by which a missing row avoids a branch that rejects or ends the call."""
        body, graph = self._frames[-1].body, self._effects.graph
        if not test.absent:
            return
        for holds, avoided in ((False, then), (True, otherwise)):
            own = [*walk(root) for root in avoided]
            idle = {id(x) for root in filter(guards_nothing, own) for x in walk(root)}
            own = [x for x in own if id(x) not in idle]
            callees = graph.reachable(edge.callee for x in own for edge in graph.edges_at(body, x))
            reached = (*own, *(*self._resolution.nodes(callee) for callee in callees))
            leaves = any(isinstance(x, n.Return | n.Break | n.Continue) for x in own)
            wanted = ACTIONS if leaves else Effect.NONE
            if any(map(_withholds, own)):
                wanted |= Effect.READ_SLOT
            wanted = Effect.IMPURE if any(map(_rejects, reached)) else wanted
            is_guard = isinstance(node, n.For) and not (
                leaves or self._rejects_without(own, ACTIONS)
            )
            is_incidental = not (leaves or self._rejects_without(own, Effect.READ_SLOT | ACTIONS))
            for read, check in self._favouring(node, test, holds):
                check = check._replace(only_guards_items=is_guard)
                yield (
                    read,
                    check._replace(is_incidental=is_incidental and bool(check.read.key)),
                    wanted,
                )

    def _rejects_without(self, nodes: list[n.Node], effects: Effect) -> bool:
        """Return whether code has a rejection outside the helpers with some effects."""
        body, graph = self._frames[-1].body, self._effects.graph
        callees = (edge.callee for node in nodes for edge in graph.edges_at(body, node))
        readers = graph.reachable(x for x in callees if not self._effects.summary(x) & effects)
        inner = (*self._resolution.nodes(reader) for reader in readers)
        return any(map(_rejects, (*nodes, *inner)))

    def _favouring(
        self, node: n.Node, test: Flow, holds: bool
    ) -> Iterator[tuple[str, AbsenceCheck]]:
        """Yield a check for each read whose finding nothing may give a test this outcome."""
        while isinstance(node, n.Not):
            node = node.operand
        for read, outcome in test.absent.items():
            if (truth := truth_of(outcome)) in (holds, None):
                hidden, lets = self._reads[read], self._local_lets(node, read)
                per_user = (*hidden.per_user, *self._per_user_handlers())
                yield read, AbsenceCheck(self._entry, hidden, node, truth is holds, lets, per_user)

    def _local_lets(self, condition: n.Node, read: str) -> tuple[n.Let, ...] | None:
        frame = self._frames[-1]
        if isinstance(condition, n.For):
            condition = condition.iterable
        nodes = [*walk(root) for root in (*frame.lets, condition)]
        outer = {*map(self._var, nodes)} - {*map(self._var, frame.lets)}
        is_local = not any(
            read in frame.variables[x].absent for x in outer & frame.variables.keys()
        )
        is_test = isinstance(condition, n.If) or not isinstance(condition, n.Match | n.Stmt)
        escapes = any(isinstance(node, n.Return | n.Propagate | n.Assign) for node in nodes)
        only_reads = combined(self._effects.within(frame.body, nodes)) in Effect.REPEATABLE
        return frame.lets if is_local and is_test and only_reads and not escapes else None


def _text(node: n.Node, name: str, args: list[Flow]) -> str:
    """Return a text that identifies the value of a pure node, or "" if there is none."""
    if isinstance(node, n.Field) and args:
        return f"{args[0].text}.{name}"
    if name == n.INDEX and args[1:]:
        return f"{args[0].text}[{args[1].text}]"
    if isinstance(node, n.Str):
        name = repr([part if isinstance(part, str) else None for part in node.parts])
    is_known = isinstance(node, (n.Call, n.ListLit, n.Str, n.Hole))
    return f"{name}({', '.join(one.text for one in args)})" if is_known else ""


def _withholds(node: n.Node) -> bool:
    """Return whether a statement returns an empty result, instead of the data that follows."""
    match node:
        case n.Return(None | n.Unit() | n.ListLit(()) | n.Str("") | n.MapLit(())):
            return True
    return False


def _rejects(node: n.Node) -> bool:
    match node:
        case n.Call("response", (n.Int(status), *_)):
            return status >= 400
    return isinstance(node, (n.Require, n.Ensure))


def _pattern_test(patterns: Sequence[n.Pattern], subject: Flow) -> Flow:
    """Return the test that a subject matches one of some patterns."""
    if any(isinstance(one, n.Wildcard | n.Binding) for one in patterns):
        return Flow("", constant=True)
    literals = (one.value for one in patterns if isinstance(one, n.LiteralPattern))
    constants = [getattr(one, "value", None) for one in literals]
    absent: dict[str, Outcome] = {
        read: outcome in constants if outcome is None or isinstance(outcome, bool) else UNKNOWN
        for read, outcome in subject.absent.items()
    }
    return Flow("", absent)
