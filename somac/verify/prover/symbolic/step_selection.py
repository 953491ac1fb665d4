"""Chooses the steps to translate, if the budget of a run does not cover all of them.

A step that is left out may write anything to its tables, which prevents some proofs but causes
none. The writers of a rule are chosen together, first those of the rule that needs the least code.
"""

from collections.abc import Collection, Sequence

from ....frontend import nodes as n
from ....frontend.declarations.foreign_keys import REFERENCES
from ....frontend.program import stated_rules
from ....resolve.code.bodies import Body
from ....resolve.data_flow.rule_reads import rule_reads
from ..limits import EVALUATIONS_PER_NODE
from ..memory_model.context import Context


def affordable_bodies(
    context: Context, bodies: Sequence[Body], skipped: Collection[str]
) -> set[int]:
    """Return the ids of the roots of those `bodies` whose translation is expected to fit.

    The rules that are `skipped` need no writers.
    """
    sizes = {id(body.root): _size(context, body) for body in bodies}
    left = context.evaluations.limit / EVALUATIONS_PER_NODE
    if sum(sizes.values()) <= left:
        return set(sizes)
    written = {id(body.root): context.written_slots([body]) for body in bodies}
    groups = [
        {root for root, slots in written.items() if not slots.isdisjoint(read)}
        for read in _slots_of_rules(context, skipped)
    ]
    chosen: set[int] = set()
    while groups:
        costs = [sum(sizes[root] for root in group - chosen) for group in groups]
        if min(costs) > left:
            break
        left -= min(costs)
        chosen |= groups.pop(costs.index(min(costs)))
    return chosen


def _size(context: Context, body: Body) -> int:
    return sum(len(context.resolution.nodes(part)) for part in context.graph.reachable([body]))


def _slots_of_rules(context: Context, skipped: Collection[str]) -> list[set[int]]:
    """Return the ids of the slots that each rule reads. A foreign key needs no proof."""
    program = context.program
    return [
        {id(x.member) for x in rule_reads(program, cell, rule).reads if type(x.member) is n.Slot}
        for cell in program.all_cells
        for rule in stated_rules(cell)
        if rule.name not in skipped and REFERENCES not in rule.annotations
    ]
