"""What the lowering of some code learns from the code that it does not use.

Lowering reads the code that it uses, which `parts.py` follows. It also reads results that callers,
or any part of the program, have decided: the type of a value, the rights of a helper, the indexes
of a slot. These analyses run after every edit, and their results enter the keys of the cache.

A result that is missing here would keep stale code. `tests/compiler/edits/test_distant_edits.py`
therefore lists all that lowering reads of the whole program.
"""

from collections.abc import Iterator, Sequence

from ...analyses.encoded_urls import encoded_urls
from ...analyses.file_uses import file_uses
from ...analyses.protected_flow import protected_flow
from ...analyses.rule_checks import is_checked
from ...check.storage.affinity import has_links
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program, sections, slots_of
from ...plan.costs import sent_files
from ...plan.isolated_cells import isolated_cells
from ...plan.key_fields import key_field
from ...plan.pipelines import pipelines_of
from ...plan.program_plans import plans_of
from ...resolve.access.policies import policies_of
from ...resolve.access.rights import rights_of
from ...resolve.annotations.access_control import enforced_access
from ...resolve.annotations.rate_limits import rate_limits_of
from ...resolve.annotations.routes import is_server_hook
from ...resolve.annotations.scale_settings import is_shared
from ...resolve.annotations.wire_options import streams_files
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.jobs import batched_jobs
from ...resolve.code.name_resolution import FoundSlot
from ...resolve.data_flow.fresh_keys import inserting_handlers
from ...resolve.stored.meaning import condition_digest
from ...resolve.web.download_checks import granted_statements
from ...resolve.web.error_statuses import rolls_back_on_error
from ...resolve.web.request_tests import may_test_requests
from ...resolve.web.served_handlers import is_served, only_fetches
from ...typecheck import infer
from ..analysis.effect_analysis import effect_of
from ..cells.cell_classes import CellLowering
from ..descriptions.policies import is_in_condition
from ..descriptions.row_bounds import is_declared_bounded
from ..lowering import ModuleContext
from ..lowering.program_faults import with_own_values
from ..naming.routines import Routine

Summary = Iterator[object]

_WITH_AUDIENCE = Effect.WRITE_JOBS | Effect.EMIT | Effect.PUBLISH | Effect.STREAM


def of_nodes(program: Program, nodes: Sequence[n.Node]) -> Summary:
    """Yield what has been decided about each node, such as its type and its conversion."""
    types = infer(program)
    yield from map(types.facts.types.get, map(id, nodes))
    yield from types.decisions(nodes)
    for marked in _marked_nodes(program):
        yield [at for at, node in enumerate(nodes) if id(node) in marked]


@per_program
def _marked_nodes(program: Program) -> list[set[int]]:
    encoded = set(encoded_urls(program).encoded)
    return [granted_statements(program), file_uses(program).waiting_reads, encoded]


class Summaries:
    """The summaries of one program."""

    def __init__(self, context: ModuleContext) -> None:
        self._context, self._routines = context, context.routines
        self._program = program = context.routines.program
        self._pipelines = pipelines_of(program)
        self._types = context.kinds.types
        self._batched = {id(job.root) for _, job in batched_jobs(program)}
        graph = self._routines.graph
        self.bounded = {
            id(x.root) for x in graph.reachable(filter(is_declared_bounded, graph.bodies))
        }

    def of_program(self) -> Summary:
        """Yield what any code may depend on, besides the declarations."""
        context, routines, program = self._context, self._routines, self._program
        yield context.purpose, streams_files(program), routines.enforces_rules
        yield routines.passes_failures, self._types.reads_failures
        yield context.effects.lambdas, context.kinds.assumptions
        yield context.parameters.types.hidden, has_links(program)
        for cell in program.live:
            yield (
                is_shared(program, cell),
                [routines.shares(cell, x) for x in slots_of(cell).values()],
            )

    def of_storage(self, cell: n.Cell) -> Summary:
        """Yield what the queries and writes of all cells have decided about a cell's slots."""
        yield [plans_of(self._program).layout(slot) for slot in self._shared_slots(cell)]
        yield [key_field(self._pipelines.code, (cell, slot)) for slot in slots_of(cell).values()]

    def _shared_slots(self, cell: n.Cell) -> list[FoundSlot]:
        """Leave out an isolated cell, whose own queries decide. `parts.py` follows those."""
        is_isolated = id(cell) in isolated_cells(self._program)
        return [] if is_isolated else [(cell, slot) for slot in slots_of(cell).values()]

    def of_routine(self, routine: Routine) -> Summary:
        """Yield what the callers of a routine have decided about it, and its users can see."""
        context, routines, program = self._context, self._routines, self._program
        body, rights = routine.source, rights_of(self._program)
        annotations = context.parameters.annotations(routine)
        yield effect_of(routine), self._types.result(body)
        yield [(kind, context.kinds.variable(routine, var)) for var, kind in annotations.items()]
        yield rights.is_restricted(body), rights.may_be_system(body), rights.kept_slots(body)
        yield rights.is_confined(body)
        yield bool(routines.graph.callers(body)), id(body.root) in routines.inner
        yield routine.handler and is_server_hook(program, routine.handler)
        yield routine.handler and is_served(program, routine.handler), only_fetches(program, body)
        yield rolls_back_on_error(program, body), may_test_requests(program, body)
        yield is_in_condition(routines, body), id(body.root) in self.bounded
        yield id(body.root) in self._pipelines.with_indexed_alternatives
        yield bool(sent_files(program, body))  # any job or record may add a file to a result
        yield id(body.root) in self._batched, body.root.span.source in program.migration_files
        for call in calls(routine.nodes):
            yield with_own_values(program, body, "", call.name, call.args)
        yield self._unvalidated_fields(routine)
        if routines.graph.steps(body):  # the copies of a helper are numbered across its callers
            yield list(map(routines.copies.get, self._pipelines.of(body).with_copies()))

    def _unvalidated_fields(self, routine: Routine) -> set[tuple[str, str]]:
        """Return the fields that a routine reads, and whose constraints a caller may break."""
        types, fields = self._types, set()
        for node in routine.nodes:
            if type(node) is n.Field and (declared := types.of(node).ref) and declared.constraints:
                fields.add((types.of(node.target).name, node.name))
        return fields and fields & self._pipelines.code.replaced_fields(routine.source)

    def of_cell(self, lowering: CellLowering, routines: Sequence[Routine]) -> Summary:
        """Yield what only the code of one cell, which has these routines, depends on."""
        cell = lowering.cell
        yield lowering.declarations
        # A write in any cell may make a check costly, which `[proved]` then skips.
        yield [is_checked(self._program, rule) for rule in sections(cell, n.DataRule)]
        yield [plans_of(self._program).packaged(slot) for slot in self._shared_slots(cell)]
        for routine in routines:
            yield from self._of_operations(routine.source)
            yield from self._of_entry(routine)
            yield routine.is_async and self._has_straight_line_user(routine, cell)
            for copy in self._routines.copies_of(routine):
                origin = self._routines.origins[copy]
                yield self._routines.copies[copy], self._has_straight_line_user(origin, cell)

    def _of_operations(self, body: Body) -> Summary:
        program = self._program
        for operation in self._pipelines.code.effects.own(body):
            if operation.effects & Effect.WRITE_SLOT and operation.args:
                yield inserting_handlers(program, operation.args[0])
            elif operation.effects & _WITH_AUDIENCE and policies_of(program):
                flow, node = protected_flow(program), id(operation.node)
                yield flow.is_protected(body)
                yield node in flow.with_earlier_data, node in flow.with_earlier_keys

    def _of_entry(self, routine: Routine) -> Summary:
        program, body = self._program, routine.source
        if routine.handler is not None:
            yield enforced_access(program, routine.handler)
            yield rate_limits_of(program, body.cell, routine.handler)
            yield self._context.responses.events(routine)
        elif body.kind in ("rule", "invariant"):  # any record may have renamed a field
            yield condition_digest(program, body)

    def _has_straight_line_user(self, routine: Routine, cell: n.Cell) -> bool:
        """Return whether the straight-line code of a handler outside `cell` needs a routine's."""
        code = self._context.straight_line
        return any(code.starts(user) for user in code.users(routine) if user.cell is not cell)
