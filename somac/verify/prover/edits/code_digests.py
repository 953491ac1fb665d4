"""Digests of all that the translation of a program reads, so that an edit shows what it affects.

The formulas of a handler depend on its code and its callees, and also on what analyses of the whole
program have found about them: their types, their rights and their new keys. A digest covers those
results too, but no position in a file. If the translation reads a further analysis, add it here.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.source import Span
from ....manifest import Manifest
from ....resolve.access.policies import policies_of
from ....resolve.access.rights import rights_of
from ....resolve.annotations.routes import routed_handlers
from ....resolve.code.bodies import Body
from ....resolve.code.effects import effects_of
from ....resolve.code.page_parts import adds_no_check
from ....resolve.code.python_modules import executed_inputs
from ....resolve.data_flow.fresh_keys import inserting_handlers
from ....resolve.stored.backfills import backfills_of
from ....typecheck import infer
from ....typecheck.model import Type
from ....typecheck.rules.entity_ids import ENTITY_BODIES
from ..memory_model.context import Context
from ..smt.digests import digest_of
from ..symbolic.steps import Step, is_query, job_steps, start_hook_of, transactions_of

_CODE = (n.Handler, n.Every, n.After)
"""The sections that have digests of their own."""


class CodeDigests(NamedTuple):
    """A digest for each entry point by its name, and one of the `declarations` for all the rest.

    The searches also depend on the `examples`, which are the tests, and on the `python` code.
    Liveness also depends on which `routes` exist. The proofs of rules depend on the
    `writers` among the entries.
    """

    entries: Mapping[str, str]
    declarations: str
    examples: str
    python: str
    routes: str
    writers: str

    def edited_since(self, earlier: CodeDigests) -> set[str]:
        """Return the names of the entry points that are new, gone or different."""
        names = {*self.entries, *earlier.entries}
        return {name for name in names if self.entries.get(name) != earlier.entries.get(name)}


def entry_name(body: Body) -> str:
    return f"{body.cell.name}.{body.name}"


def code_digests(context: Context, manifest: Manifest) -> CodeDigests:
    """Return the digests of a program that passes `check`."""
    return _Digester(context).digests(manifest)


class _Digester:
    def __init__(self, context: Context) -> None:
        self._context, self._program = context, context.program
        self._rights, self._types = rights_of(context.program), infer(context.program)
        self._of_bodies: dict[int, str] = {}
        self._of_types: dict[int, tuple[Type, str]] = {}  # The type keeps its id in use.

    def digests(self, manifest: Manifest) -> CodeDigests:
        context, program = self._context, self._program
        steps = [*transactions_of(context), *job_steps(context, with_attempts=True)]
        entries: dict[str, str] = {}
        for step in steps:
            if step.body is not None:  # Timers may share a name.
                name = entry_name(step.body)
                entries[name] = digest_of(entries.get(name), self._of_entry(step, step.body))
        code = [body for body in context.graph.bodies if body.cell.kind != "test"]
        tests = [body for body in context.graph.bodies if body.cell.kind == "test"]
        routes = [handler.routes for _, handler in routed_handlers(program)]
        writers = (step.body for step in steps if step.body and not is_query(context, step))
        return CodeDigests(
            entries,
            self._of_declarations(steps, code, manifest),
            digest_of([*map(self._of_body, tests)]),
            digest_of(executed_inputs(program)),
            digest_of(self._structure(routes)),
            digest_of([(name, entries[name]) for name in map(entry_name, writers)]),
        )

    def _of_entry(self, step: Step, body: Body) -> str:
        rights = self._rights
        callers = (
            rights.is_restricted,
            rights.may_be_system,
            rights.is_scripted,
            rights.is_anonymous,
            rights.is_confined,
        )
        kept = [slot.name for slot in rights.kept_slots(body)]
        return digest_of(
            step.is_call, [test(body) for test in callers], kept, self._with_callees([body])
        )

    def _of_declarations(self, steps: list[Step], code: list[Body], manifest: Manifest) -> str:
        """Return a digest of all but the code that only entry points run."""
        context, program = self._context, self._program
        entries = [step.body for step in steps if step.body]
        covered = {id(body.root) for body in self._reachable(entries)}
        buttons = [x for x in code if adds_no_check(program, x)]
        covered.update(id(body.root) for body in self._reachable(buttons))  # no proof reads them
        shared = [body for body in code if id(body.root) not in covered]
        shared += (body for body in code if body.kind not in ("handler", "every", "after"))
        shared += (policy.body for policy in policies_of(program))
        shared += filter(None, [start_hook_of(context)])
        rules = [body for body in code if body.kind == "rule"]
        backfills = backfills_of(program).slots.values()
        jobs = {entry_name(job.callee): job.callee.handler for job in context.jobs if job.callee}
        writes = effects_of(program).in_bodies(self._reachable(entries), Effect.WRITE_SLOT)
        return digest_of(
            manifest.source and manifest.source.text,
            self._structure([cell for cell in program.cells if cell.kind != "test"]),
            self._structure([setting.field for setting in program.settings.values()]),
            self._with_callees(shared),
            [table.digest for table in context.tables if table.cell.kind != "test"],
            self._structure({name: job and job.params for name, job in jobs.items()}),
            [(slot.name, slot.is_written) for used in backfills for slot in used],
            # A slot in which no handler stores a row may gain any row.
            sorted({x.slot[1].name for x in writes if x.slot and x.name != "delete"}),
            # A rule is vacuous if no handler stores the literal that it tests.
            sorted({*self._literals(rules)} & {*self._literals(entries)}),
        )

    def _reachable(self, bodies: Iterable[Body]) -> list[Body]:
        return list(self._context.graph.reachable(bodies, self._rights.successors))

    def _with_callees(self, bodies: Iterable[Body]) -> list[str]:
        return [self._of_body(body) for body in self._reachable(bodies)]

    def _literals(self, bodies: Iterable[Body]) -> list[str]:
        nodes = (*self._context.resolution.nodes(body) for body in self._reachable(bodies))
        return sorted({repr(x.value) for x in nodes if isinstance(x, n.Str | n.Int | n.Float)})

    def _of_body(self, body: Body) -> str:
        if id(body.root) not in self._of_bodies:
            params = body.handler.params if body.handler else ()
            nodes = (*params, *self._context.resolution.nodes(body))
            ids = sorted(self._types.id_types(body)) if body.kind in ENTITY_BODIES else ()
            self._of_bodies[id(body.root)] = digest_of(
                (entry_name(body), body.kind, body.params, ids),
                self._fields(body.handler or body.root),
                self._structure([self._analyses_of(node) for node in nodes]),
            )
        return self._of_bodies[id(body.root)]

    def _analyses_of(self, node: n.Node) -> tuple[object, ...]:
        types, facts = self._types, self._types.facts
        return (
            types.of(node),
            types.conversion(node),
            facts.operands.get(id(node)),
            [id(node) in nodes for nodes in (facts.total, facts.raising, facts.first_conversions)],
            isinstance(node, n.Field) and types.field_access(node),
            inserting_handlers(self._program, node) == (),
        )

    def _fields(self, node: n.Node) -> object:
        parts = (self._structure(getattr(node, name)) for name in type(node).positional)
        return type(node).__name__, *parts

    def _structure(self, value: object) -> object:
        """Return syntax or types as data with a complete `repr`, without positions and `_CODE`."""
        match value:
            case Span():
                return None
            case n.Node():
                return self._fields(value)
            case Type():
                return self._of_type(value)
            case tuple() | list():
                return [self._structure(part) for part in value if not isinstance(part, _CODE)]
            case Mapping():
                return [(key, self._structure(part)) for key, part in value.items()]
            case frozenset() | set():
                return sorted(map(repr, value))
        return value

    def _of_type(self, kind: Type) -> str:
        if id(kind) not in self._of_types:
            # These two are the ids of nodes, which differ in each process.
            plain = kind._replace(key_of=kind.key_of is not None, cause=bool(kind.cause))
            self._of_types[id(kind)] = kind, digest_of(self._structure(list(plain)))
        return self._of_types[id(kind)][1]
