"""A caller's standing towards a row: what its policies permit, and the role in its tenant."""

from dataclasses import dataclass, field

from ....frontend.declarations.policies import READ
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from ..symbolic.execution import Execution
from ..symbolic.policy_memory import PolicyMemory
from .rows import Access


@dataclass
class Judgement(Execution):
    """Keeps the `choices` of unknowns apart, such as that `find` gives a row which matches.

    As a failure, a wrong choice would look like a policy that rejects its caller.
    """

    choices: list[Term] = field(default_factory=list)

    def assume(self, condition: Term) -> None:
        if condition is FALSE or self.bound or self.now.assumed[1:]:  # in or after a loop
            super().assume(condition)
        else:
            self.choices.append(t.implies(self.alive, condition))


def permitted(memory: PolicyMemory, access: Access) -> Term:
    """Return the condition that the policies allow an access to the caller of a memory."""
    table, key = access.table, access.key
    is_visible = memory.permits(READ, table, key, access.old) if access.old else TRUE
    if access.operation == READ:
        return is_visible
    return t.and_(is_visible, memory.permits(access.operation, table, key, access.old, access.new))
