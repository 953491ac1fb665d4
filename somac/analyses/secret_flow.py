"""Where `encrypted` slots and secret settings may flow (design/workflow-engine.md)."""

from collections.abc import Container, Iterable, Iterator, Sequence

from ..flow import terms as t
from ..flow.origins import OriginFinder, Role
from ..flow.term_graph import term_graph
from ..flow.terms import Origin, Step, Term
from ..flow.texts import CONTENT
from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.catalogue.builtins import Effect, builtins_marked
from ..frontend.declarations.settings import setting_read
from ..frontend.program import Program, per_program, slots_of
from ..resolve.annotations.slot_annotations import written_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.jobs import JobCall, is_unique, job_calls

_BESIDE_VALUE = t.Except(frozenset({"value"}))


@per_program
def secret_flow(program: Program) -> SecretFlow:
    return SecretFlow(program)


class SecretFlow:
    """The flow in one program. A source is a phrase such as "the secret setting KEY"."""

    def __init__(self, program: Program) -> None:
        self._program, self._graph = program, term_graph(program)
        self._effects = self._graph.effects
        slots = (*slots_of(cell).values() for cell in program.all_cells)
        self._has_secrets = any(setting.secret for setting in program.settings.values()) or any(
            written_annotations(slot).encrypted for slot in slots
        )
        # The runtime masks the settings that an error quotes, so `_error` says what one may hold.
        self._finder = OriginFinder(
            self._role,
            follows_operations=True,
            cleaners=builtins_marked("one-way") | {t.QUOTING},
            further_operands=self._further_operands,
        )

    def in_values(self, body: Body, nodes: Iterable[n.Node], only_slots: bool = False) -> str:
        """Return a source that the values of some expressions may contain, or ""."""
        return self._source((self._graph.term(body, node) for node in nodes), only_slots)

    def in_variables(self, body: Body, names: Container[str]) -> str:
        variables = self._effects.resolution.scopes(body).function.variables
        return self._source(self._graph.variable(body, x) for x in variables if x.name in names)

    def in_error(self, body: Body) -> str:
        return self._source([self._error(body)])

    def in_job(self, job: JobCall) -> str:
        """Return a source that a job's stored arguments, options or outcome may contain, or ""."""
        return self._source(self._stored_in(job)) or (
            self.in_error(job.callee) if job.callee else ""
        )

    def slot_in_job(self, job: JobCall) -> str:
        """Return an encrypted slot in a job's arguments or result. The runtime hides its error."""
        return self._source(self._stored_in(job), only_slots=True)

    def _stored_in(self, job: JobCall) -> Iterator[Term]:
        yield from (self._graph.term(job.caller, part) for part in children(job.node))
        if job.callee and (job.done or is_unique(job.node)):
            yield self._graph.function(job.callee).result

    def _source(self, terms: Iterable[Term], only_slots: bool = False) -> str:
        if not self._has_secrets:
            return ""
        for mark, _ in (*self._finder.origins(term, CONTENT) for term in terms):
            if mark.slot:
                return f"the encrypted slot '{mark.slot.name}'"
            if not only_slots:
                return f"the secret setting {setting_read(mark.node)}"
        return ""

    def _role(self, origin: Origin) -> Role:
        mark = origin.mark
        if mark.slot:
            written = written_annotations(mark.slot)  # this decides how runs and jobs are stored
            if written.encrypted and origin.path[0] is not Step.KEY:
                return Role.SOURCE
            # The program itself has stored what is in a persistent slot, or in a file.
            return Role.CLEAN if written.persistent else Role.PASSAGE
        if name := setting_read(mark.node):
            return Role.SOURCE if self._program.settings[name].secret else Role.CLEAN
        return Role.CLEAN if self._has_effect(mark, Effect.READ_FILE) else Role.PASSAGE

    def _has_effect(self, mark: t.Marked, effect: Effect) -> bool:
        use = self._effects.at(mark.body, mark.node) if mark.builtin else None
        return use is not None and bool(use.effects & effect)

    # --- Errors -----------------------------------------------------------------------------------

    def _further_operands(self, origin: Origin) -> Sequence[Term]:
        return [t.Part(term, Step.CONTENT) for term in self._quoted(origin)]

    def _quoted(self, origin: Origin) -> Sequence[Term]:
        """Return what the error of a `try` or of a job, and the status of a job, may contain."""
        mark = origin.mark
        if isinstance(mark.node, n.Try) and origin.path[0] != "value":
            return [self._graph.term(mark.body, mark.node.body), self._error(mark.body)]
        if isinstance(mark.node, n.Handler):
            return [self._outcome(mark.body)]
        if self._has_effect(mark, Effect.READ_JOBS):
            jobs = (job for job in job_calls(self._program) if not job.cancels)
            return [self._outcome(job.callee) for job in jobs if job.callee]
        return ()

    def _outcome(self, job: Body) -> Term:
        def load() -> Term:
            return t.Choice([self._graph.function(job).result, self._error(job)])

        return self._graph.stored((SecretFlow, id(job.root)), load)

    def _error(self, body: Body) -> Term:
        """Return what an error in a body may contain."""
        return self._graph.stored((t.ERROR, id(body.root)), lambda: t.Choice([*self._raised(body)]))

    def _raised(self, body: Body) -> Iterator[Term]:
        for node in self._effects.resolution.nodes(body):
            yield from (self._error(x.callee) for x in self._effects.graph.edges_at(body, node))
            use = self._effects.at(body, node)
            if isinstance(node, n.Refusal):
                yield self._graph.term(body, node.value)
            elif isinstance(node, n.Propagate):
                yield t.Part(self._graph.term(body, node.value), _BESIDE_VALUE)
            elif use and use.slot and written_annotations(use.slot[1]).encrypted:
                yield self._graph.term(body, node)  # a type error quotes its operand
