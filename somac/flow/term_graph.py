"""The terms of a whole program, linked through calls, jobs and slots.

A body is evaluated when a query first reaches it, and at most once.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial

from somart.core.model.http_options import STREAM_OPTIONS

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.catalogue.builtins import Builtin, Effect
from ..frontend.declarations.settings import setting_read
from ..frontend.program import Program, per_program, sections, tracked
from ..resolve.access.rights import client_handlers
from ..resolve.annotations.routes import is_redraw_handler
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, effects_of
from ..resolve.code.jobs import JobCall, job_calls
from ..resolve.code.scopes import Var
from ..resolve.web.served_handlers import is_served
from ..typecheck.program_types import ProgramTypes, infer, infer_workflows
from . import terms as t
from .builtin_terms import member, pure_result
from .term_evaluator import TermEvaluator, value_of
from .terms import OWN, Provider, Source, Step, Term
from .values import Value

_FROM_SERVER = ("user", "ip", "url")
"""The fields of a request that its node has filled in."""


@per_program
def term_graph(program: Program) -> TermGraph:
    return TermGraph(program)


def address_of(use: Operation) -> n.Expr | None:
    """Return the argument that says where a builtin connects, if it does."""
    if not use.effects & Effect.NETWORK or use.name == "ws_send":
        return None
    position = 1 if use.name == "http_request" else 0
    return use.args[position] if position < len(use.args) else None


def is_entity_id(mark: t.Marked) -> bool:
    """Return whether this is the `_id` of a guard, an effect or a state timeout."""
    return mark.body.handler is None and mark.node == n.Name("_id")


@dataclass(frozen=True)
class _Store:
    key: Hashable
    load: Callable[[], Term] = field(compare=False)


class TermGraph:
    """The terms of one program. Its tests count only as callers of generic handlers."""

    def __init__(self, program: Program) -> None:
        self.program, self.analyses = program, program.analyses
        self.effects = effects_of(program)
        self.bodies = [body for body in self.effects.graph.bodies if not _is_test(body)]
        # A sequential reading is evaluated while it loads, when only its workflows have types.
        self._is_sequential = any(sections(cell, n.Workflow) for cell in program.all_cells)

    def term(self, body: Body, node: n.Node) -> Term:
        """Return the term of an expression in a body."""
        return self._evaluation(body)[0].term_at(node)

    def variable(self, body: Body, var: Var) -> Term:
        """Return all values that a variable of a body ever has."""
        return self._evaluation(body)[0].variables[var]

    def function(self, body: Body) -> t.Function:
        """Return the parameters and the result of a body."""
        return self._evaluation(body)[1]

    @tracked
    def _evaluation(self, body: Body) -> tuple[TermEvaluator, t.Function]:
        operations = partial(_Operations, self)
        code = TermEvaluator(self.types, operations, self.function, self._indirect_calls)
        parameters = [
            t.Parameter(t.Shared(partial(self._arguments, body, at)), _default(body, at))
            for at in range(len(body.params))
        ]
        return code, code.evaluate(body, parameters)

    @property
    def types(self) -> ProgramTypes:
        return infer_workflows(self.program) if self._is_sequential else infer(self.program)

    @per_program
    def _indirect_calls(self) -> list[tuple[Term, Term]]:
        callers = (body for body in self.bodies if self.effects.own(body, Effect.INDIRECT_CALL))
        return [*self._evaluation(body)[0].indirect_calls for body in callers]

    # --- Parameters -------------------------------------------------------------------------------

    @tracked
    def _arguments(self, body: Body, position: int) -> Term:
        """Return all that clients, callers and jobs pass for a parameter."""
        if body.handler is None:
            is_id = body.params[position] == "_id"
            return self.stored(Effect.TRANSITION, self._entity_ids) if is_id else OWN
        options = list(self._client_input(body, body.handler, position))
        calls = [(x.caller, x.node, x.args) for x in self.effects.graph.callers(body)]
        for job in self._jobs_for(body):
            if job.callee and job.callee.root is not body.root and position == len(job.node.args):
                options.append(t.Marked(self._outcome(job, job.callee, body), job.caller, job.node))
            else:
                calls.append((job.caller, job.node, job.node.args))
        for caller, node, args in calls:
            # A generic handler is also judged by the types that tests give it.
            if body.handler.type_params or not _is_test(caller):
                is_passed = position < len(args)
                given = self.term(caller, args[position]) if is_passed else _default(body, position)
                options.append(
                    t.Marked(given, caller, node) if isinstance(node, n.Later) else given
                )
        return t.Choice(options)

    def _client_input(self, body: Body, handler: n.Handler, position: int) -> Iterator[Term]:
        if id(body.root) not in self._entries():
            return
        has_clients = is_served(self.program, handler) or is_redraw_handler(self.program, handler)
        provider = Provider.CLIENT if has_clients else Provider.COMMAND_LINE
        given: Term = Source(provider, body.name)
        if body.params[position] in self.program.requests(handler):
            added = Source(Provider.SERVER, body.name)
            given = t.Entries(dict.fromkeys(_FROM_SERVER, added), base=given)
        yield t.Marked(given, body, handler.params[position])

    def _outcome(self, job: JobCall, callee: Body, callback: Body) -> Term:
        """Return the last argument of a callback: the job's result, or its error."""
        args = [self.term(job.caller, arg) for arg in job.node.args]
        result = t.Invocation(partial(self.function, callee), args)
        if job.done and job.done.root is callback.root:
            return result
        error = t.Derived(t.QUOTING, [*args, result, t.ERROR])
        return t.Marked(error, callee, callee.handler or callee.root)

    @per_program
    def _entries(self) -> set[int]:
        return {id(body.root) for body in client_handlers(self.program)}

    @tracked
    def _jobs_for(self, body: Body) -> Sequence[JobCall]:
        return self._jobs().get(id(body.root), ())

    @per_program
    def _jobs(self) -> defaultdict[int, list[JobCall]]:
        """The calls that enqueue each job handler or lead to each callback."""
        jobs: defaultdict[int, list[JobCall]] = defaultdict(list)
        for job in job_calls(self.program):
            if not job.cancels:
                for handler in filter(None, (job.callee, job.done, job.failed)):
                    jobs[id(handler.root)].append(job)
        return jobs

    # --- Stored values ----------------------------------------------------------------------------

    def stored(self, key: Hashable, load: Callable[[], Term]) -> Term:
        """Return the one term of a store, which is loaded when a query reaches it."""
        return self._shared(_Store(key, load))

    @tracked
    def _shared(self, store: _Store) -> Term:
        return t.Shared(partial(self._loaded, store))

    @tracked
    def _loaded(self, store: _Store) -> Term:
        return store.load()

    def rows(self, slot: n.Slot, key_start: str) -> Term:
        """Return all that the program writes to a slot, under keys that may start like this."""
        keys, rows = [], []
        for write in self.effects.on_slot(slot):
            start = _key_start(write)
            may_match = start.startswith(key_start) or key_start.startswith(start)
            if (
                write.name in ("set", "append")
                and write.args
                and not _is_test(write.body)
                and may_match
            ):
                *key, row = (self.term(write.body, arg) for arg in write.args)
                keys += key
                rows.append(row)
        return t.Entries(others=rows, keys=keys) if rows else Source(Provider.IMPORT)

    def operands(self, wanted: Callable[[Operation], bool], position: int) -> Term:
        """Return one argument of all operations of some kind."""
        uses = (use for use in self.effects.in_bodies(self.bodies) if wanted(use))
        return t.Choice([self.term(x.body, x.args[position]) for x in uses if x.args[position:]])

    def _entity_ids(self) -> Term:
        return self.operands(lambda use: bool(use.effects & Effect.TRANSITION), 0)


def _is_test(body: Body) -> bool:
    return body.is_test or body.cell.kind == "test"


def _key_start(use: Operation) -> str:
    """Return the constant start of an operation's key, followed by NUL if that is the whole key."""
    key = use.args[0] if use.args and use.name != "append" else None
    if not isinstance(key, n.Str):
        return ""
    start, brace, _ = key.value.partition("{")
    return start if brace else f"{start}\0"


def _default(body: Body, position: int) -> Term:
    default = body.handler.params[position].default if body.handler else None
    if isinstance(default, n.Str):
        return t.Literal(default.value)
    return t.ABSENT if default is None else t.Derived("a default", [])


class _Operations:
    """What slots and builtins give. A write needs no note, since a read looks for its operands."""

    def __init__(self, graph: TermGraph, code: TermEvaluator) -> None:
        self._graph = graph
        self._code = code

    def _terms(self, nodes: Sequence[n.Node]) -> list[Term]:
        return [self._code.term(node) for node in nodes]

    def _rows(self, use: Operation, slot: n.Slot) -> Term:
        start = _key_start(use)
        rows = self._graph.stored((id(slot), start), partial(self._graph.rows, slot, start))
        return t.Marked(rows, use.body, use.node, slot)

    def name(self, node: n.Name) -> Value:
        use = self._graph.effects.at(self._code.body, node)
        return value_of(self._rows(use, use.slot[1]) if use and use.slot else OWN)

    def member(self, node: n.Field | n.Method) -> Value:
        use = self._graph.effects.at(self._code.body, node)
        if use is None or use.slot is None:
            target = self._code.term(node.target)
            return value_of(member(target, node, self._terms(getattr(node, "args", ()))))
        self._terms(use.args)
        rows = self._rows(use, use.slot[1])
        match use.name:
            case "keys":
                return value_of(t.list_of(t.Part(rows, Step.KEY)))
            case "values" | "list":
                return value_of(t.list_of(t.item_of(rows)))
            case "history":
                version = t.Choice([t.item_of(rows), t.ABSENT])
                # Its author is whoever could store the row, and is as protected as that.
                about = t.Derived(use.name, [t.Part(rows, Step.KEY)])
                fields: dict[str | int, Term] = {"old": version, "new": version}
                fields |= {"at": about, "author": about, "by": about, "action": about}
                fields["transition"] = about
                return value_of(t.list_of(t.Entries(fields)))
            case "set" | "append":
                return value_of(t.ABSENT)
            case "len" | "has" | "delete" | "backend":
                return value_of(t.Scalar(t.Derived(use.name, []), use.name == "len"))
        return value_of(t.Choice([t.item_of(rows), t.ABSENT]))

    def builtin(self, node: n.Call) -> Value:
        graph, body = self._graph, self._code.body
        if setting := setting_read(node):
            # Its default shows whether a setting ends in a host or in a path.
            default = graph.program.settings[setting].field.default
            return value_of(t.Literal(default.value) if isinstance(default, n.Str) else OWN)
        args = self._terms(node.args)
        builtin = graph.effects.resolution.builtin(body, node)
        if builtin is None:  # a variant, or an undefined name
            return value_of(t.Entries(dict(enumerate(args))))
        if builtin.name == "slice" and graph.types.of(node).kind == "List":
            return value_of(t.list_of(t.item_of(args[0])))
        use = graph.effects.at(body, node)
        result = self._with_effects(builtin, use, args) if use else None
        result = result or pure_result(builtin, node, args, self._code.applied)
        is_numeric = builtin.result in ("Int", "Float")
        is_scalar = is_numeric or builtin.format or builtin.result == "Bool"
        return value_of(t.Scalar(result, is_numeric) if is_scalar else result)

    def _with_effects(self, builtin: Builtin, use: Operation, args: list[Term]) -> Term | None:
        graph = self._graph
        if (address := address_of(use)) is not None:
            return self._response(use, self._code.term_at(address), args)
        if use.effects & Effect.DELEGATE:
            edges = graph.effects.graph.edges_at(use.body, use.node)
            values = [value_of(arg) for arg in args[2:]]
            return t.Choice([self._code.term_of(self._code.call(x.callee, values)) for x in edges])
        if use.effects & Effect.READ_FILE:
            # The path only selects a file. Its content is the operator's, or the program's own.
            written = partial(graph.operands, lambda x: bool(x.effects & Effect.WRITE_FILE), 1)
            return t.Derived(use.name, [graph.stored(Effect.WRITE_FILE, written), *args[1:]])
        if use.effects & Effect.READ_JOBS:
            return t.Derived(use.name, [*args, Source(Provider.OUTSIDE, "a job's status")])
        if use.effects & Effect.READ_STATE:  # the names of states are in the source
            return OWN
        return self._of_run(use, args) if builtin.convention == "run" else None

    def _response(self, use: Operation, address: Term, args: list[Term]) -> Term:
        response = t.Response(address, args)
        if use.name == "http_request" and args[2:]:
            for option in STREAM_OPTIONS:
                self._code.applied(t.Part(args[2], option), response)
        return response

    def _of_run(self, use: Operation, args: list[Term]) -> Term | None:
        """Return what the runtime gives back to a lowered workflow."""
        graph, machine = self._graph, getattr(use.node, "machine", "")

        def noted(name: str, variable: n.Node | None = None) -> Term:
            def is_note(note: Operation) -> bool:
                is_own = note.name == name and getattr(note.node, "machine", "") == machine
                return is_own and variable in (None, note.args[1])

            return graph.stored((machine, name, variable), partial(graph.operands, is_note, 2))

        match use.name:
            case "run assigned":
                return t.Choice([noted("run assign", use.args[1]), args[2]])
            case "run results":
                return t.list_of(noted("run report"))
            case "run with_parts":
                return t.Derived(use.name, [*args, t.ERROR])
        return None

    def python(self, node: n.PythonCall) -> Value:
        args = self._terms(node.args)
        outside = [] if node.pure else [Source(Provider.OUTSIDE, "Python code")]
        return value_of(t.Derived("Python code", [*args, *outside]))

    def unfollowed(self, bodies: list[Body], args: Sequence[Value], node: n.Node) -> Value:
        callee, *given = map(self._code.term_of, args)
        argument = given[0] if len(given) == 1 else t.Entries(dict(enumerate(given)))
        return value_of(self._code.applied(callee, argument))

    def emit(self, node: n.Emit) -> None:
        self._terms(node.args)

    def later(self, node: n.Later) -> None:
        self._terms(children(node))
