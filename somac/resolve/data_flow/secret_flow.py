"""Where `encrypted` slots and secret settings may flow (design/workflow-engine.md)."""

from collections.abc import Hashable, Iterable

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.settings import setting_read
from ...frontend.program import Program, per_program
from ..annotations.slot_annotations import written_annotations
from ..code.bodies import Body
from ..code.effects import Operation
from ..code.jobs import JobCall
from .value_flow import ValueFlow, error_of, variable_of

_OF_KEYS = frozenset({"has", "len", "keys", "backend"})


@per_program
def secret_flow(program: Program) -> SecretFlow:
    return SecretFlow(program)


class SecretFlow(ValueFlow):
    """The flow in one program. A source is a phrase such as "the secret setting KEY"."""

    def __init__(self, program: Program) -> None:
        super().__init__(program)
        self._requests: set[Hashable] = set()
        self._sources: dict[Hashable, str] = {}
        self._of_slots: set[str] = set()
        bodies = [body for body in self._graph.bodies if not body.is_test]
        for use in self._effects.in_bodies(bodies):
            self._add_operation(use)
        if not self._sources:
            return
        self._add_code(bodies)
        self._spread()

    def in_value(self, node: n.Node) -> str:
        """Return a source that an expression's value may contain, or ""."""
        return self._sources.get(id(node), "")

    def in_variable(self, body: Body, name: str) -> str:
        return self._sources.get(variable_of(body, name), "")

    def in_error(self, body: Body) -> str:
        return self._sources.get(error_of(body), "")

    def in_job(self, job: JobCall) -> str:
        """Return a source that a job's stored arguments, options or outcome may contain, or ""."""
        return next(filter(None, map(self._sources.get, self._stored_in(job))), "")

    def slot_in_job(self, job: JobCall) -> str:
        """Return an encrypted slot whose values a job's arguments or result may contain, or ""."""
        error = job.callee and error_of(job.callee)  # the runtime conceals that
        return self._slot_in(part for part in self._stored_in(job) if part != error)

    def slot_in_values(self, nodes: Iterable[n.Node]) -> str:
        return self._slot_in(map(id, nodes))

    def _slot_in(self, vertices: Iterable[Hashable]) -> str:
        sources = (self._sources.get(vertex, "") for vertex in vertices)
        return next((source for source in sources if source in self._of_slots), "")

    def _spread(self) -> None:
        """Follow the edges. A response may repeat any part of its request except the headers."""
        pending = [(vertex, source, False) for vertex, source in self._sources.items()]
        seen = set[tuple[Hashable, bool]]()
        for vertex, source, is_header in pending:  # grows during iteration
            if (vertex, is_header) in seen or (is_header and vertex in self._requests):
                continue
            seen.add((vertex, is_header))
            self._sources.setdefault(vertex, source)
            stays_header = is_header or vertex in self._headers
            pending += ((target, source, stays_header) for target in self._edges[vertex])

    def _add_operation(self, use: Operation) -> None:
        vertex = id(use.node)
        if (name := setting_read(use.node)) and self._program.settings[name].secret:
            self._sources[vertex] = f"the secret setting {name}"
        elif use.slot:
            self._add_slot_operation(use, use.slot[1])
        elif use.effects & Effect.NETWORK:
            self._requests.add(vertex)

    def _add_slot_operation(self, use: Operation, slot: n.Slot) -> None:
        written = written_annotations(slot)  # this decides how runs and jobs are stored
        if use.effects & Effect.WRITE_SLOT:
            if not written.persistent:  # otherwise the program itself has stored it
                self._link(map(id, use.args[-1:]), id(slot))
        elif use.name not in _OF_KEYS:
            self._link([id(slot)], id(use.node))
            if written.encrypted:
                self._sources[id(slot)] = f"the encrypted slot '{slot.name}'"
                self._of_slots.add(self._sources[id(slot)])
                # A type error quotes its operand, and the runtime can mask only settings.
                self._link([id(slot)], error_of(use.body))
