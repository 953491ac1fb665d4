"""Plans the cells that share no data one by one, so that an edit leaves the others unplanned."""

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program, per_program
from ..resolve.code.effects import effects_of
from .program_plans import ProgramPlans, plans_of

_OF_DATA = Effect.READ_SLOT | Effect.WRITE_SLOT | Effect.STATE


@per_program
def isolated_cells(program: Program) -> set[int]:
    """Return the ids of the cells that use only their own data, and whose data only tests use."""
    effects, sharing = effects_of(program), set[int]()
    for body in effects.graph.bodies:
        if effects.summary(body) & Effect.BACKFILL:
            return set()  # its snapshot begins with the indexes of a slot in any cell
        if body.cell.kind == "test":
            continue
        owners = [effects.owner(operation) for operation in effects.own(body, _OF_DATA)]
        owners += (x.cell for x in effects.graph.callees(body) if effects.summary(x) & _OF_DATA)
        if others := {id(cell) for cell in owners if cell is not None and cell is not body.cell}:
            sharing |= {id(body.cell), *others}
    return {id(cell) for cell in program.all_cells} - sharing


def plans_for(program: Program, cell: n.Cell) -> ProgramPlans:
    """Return plans that equal the program's for the slots and the code of one cell."""
    if plans_of in program.analyses.results or id(cell) not in isolated_cells(program):
        return plans_of(program)
    plans = _own_plans(program)
    if id(cell) not in plans:
        plans[id(cell)] = ProgramPlans(program, cell)
    return plans[id(cell)]


@per_program
def _own_plans(_program: Program) -> dict[int, ProgramPlans]:
    return {}
