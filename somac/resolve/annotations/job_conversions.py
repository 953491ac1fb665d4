"""Decides whether a `convert jobs` can run while the program serves."""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.program import Program
from .scale_settings import consistency_of


def is_converted_on_read(program: Program, cell: n.Cell, step: n.Conversion) -> bool:
    """Return whether the jobs of a handler may wait in both forms at once.

    `cancel` finds a job by its arguments, so each version would miss those of the other. A cell
    that is replicated in another way cannot read how far the migration has come.
    """
    for caller in (caller for caller in program.all_cells if caller.kind == "cell"):
        is_apart = consistency_of(caller) != consistency_of(cell)
        for node in walk(caller):
            is_use = isinstance(node, n.Later) and node.name.rpartition(".")[2] == step.source
            if is_use and (is_apart or isinstance(node, n.Cancel)):
                return False
    return True
