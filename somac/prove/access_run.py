"""An execution that tracks where policies would change the course of a call.

See design/verifier.md.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from ..resolve.policies import RowPolicy
from . import terms as t
from .execution import Execution, Progress
from .loops import Iteration
from .terms import FALSE, TRUE, Term


class Denial(NamedTuple):
    """The condition under which a policy `hides` a row, or else rejects a write.

    It `is_unsettled` if a check was meant to make both runs go on alike, and has not.
    """

    policy: RowPolicy
    hides: bool
    condition: Term
    is_unsettled: bool = False


def under(condition: Term, denials: Iterable[Denial]) -> tuple[Denial, ...]:
    """Return the denials that remain possible with a further condition."""
    found = (one._replace(condition=t.and_(condition, one.condition)) for one in denials)
    return tuple(one for one in found if one.condition is not FALSE)


def any_of(denials: Iterable[Denial]) -> Term:
    """Return the condition that one of the denials happens."""
    return t.or_(*(one.condition for one in denials))


@dataclass
class AccessProgress(Progress):
    """A `pending` denial is harmless if the call is then rejected. No `try` undoes one."""

    pending: tuple[Denial, ...] = ()
    attempts: tuple[Denial, ...] = ()


class AccessRun(Execution):
    """One call, either without policies or, if it `enforces` them, as a node runs it."""

    now: AccessProgress
    enforces = False
    jobs: tuple[str, ...] = ()
    """The jobs and callbacks of the call that have run under policies."""

    def defer(self, denials: Iterable[Denial]) -> Term:
        """Record pending denials, and return the condition that one takes effect in this run."""
        denials = tuple(denials)
        self.now.pending += under(self.alive, denials)
        return any_of(denials) if self.enforces else FALSE

    def forbid(self, denials: Iterable[Denial], condition: Term = TRUE) -> None:
        """Record denials as forbidden accesses, however the call ends."""
        self.now.attempts += under(t.and_(self.alive, condition), denials)

    def expose(self) -> None:
        """Mark a point at which the course of the call becomes observable."""
        self.forbid(self.now.pending)

    def settle(self, first: int, is_ignored: Term) -> None:
        """Require that the pending denials from `first` on are ignored, and not by a failure."""
        now = self.now
        now.pending, own = now.pending[:first], now.pending[first:]
        missed = under(t.or_(now.failed, t.not_(is_ignored)), own)
        now.attempts += tuple(one._replace(is_unsettled=True) for one in missed)

    def assume(self, condition: Term) -> None:
        if condition is FALSE:  # An iteration ends, and the next one knows nothing of its denials.
            self.expose()
        super().assume(condition)

    def include(self, iteration: Iteration[Any, Any]) -> None:
        """Add the denials of a summarized loop, at one arbitrary position."""
        inner, position = iteration.progress, self.fresh("String")
        assert isinstance(inner, AccessProgress)

        def somewhere(denials: Iterable[Denial]) -> Iterable[Denial]:
            for one in under(iteration.member, denials):
                yield one._replace(
                    condition=t.substitute(one.condition, iteration.position, position)
                )

        pending = inner.pending[len(self.now.pending) :]
        outlasting = under(t.not_(inner.failed), pending)  # A later iteration could reveal them.
        self.forbid(somewhere((*inner.attempts[len(self.now.attempts) :], *outlasting)))
        self.defer(somewhere(pending))
