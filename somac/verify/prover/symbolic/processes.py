"""The obligations for several processes that share a database, each with its own local memory."""

from dataclasses import replace

from ..smt import terms as t
from .execution import Checkpoint, Obligation


def on_other_process(obligation: Obligation, local: tuple[str, ...]) -> Obligation:
    """Return the claim that a commit also preserves the invariant for a process that is idle.

    That process sees the changes of shared tables, while its `local` ones stay as they are.
    """
    goal, assumed = obligation.goal, list(obligation.assumed)
    state, origin = goal.state, goal.origin
    for at, point in enumerate(x for x in obligation.assumed if x.tables is None):
        version = f"process {at} idle"
        before, begun = (x.arbitrary(local, version) for x in (point.state, point.origin))
        assumed.append(Checkpoint(point.condition, before, local, begun))
        state, origin = (
            x.arbitrary(local, version).unless(t.not_(point.condition), x) for x in (state, origin)
        )
    return Obligation(tuple(assumed), replace(goal, state=state, tables=local, origin=origin))
