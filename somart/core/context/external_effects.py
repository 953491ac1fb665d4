"""Tracks whether an attempt of a job may have changed anything outside the program.

An operation counts from its start, so one that is interrupted stays counted.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar

OUTCOME_UNKNOWN = "outcome_unknown"
"""The field of a job's failure that says whether some attempt may have taken effect."""

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS"})
"""The methods that change nothing (RFC 9110, 9.2.1)."""


class ExternalEffects:
    """What an attempt has done outside the program.

    * `possible`: the number of its operations that are not known to have had no effect.
    * `is_in_flight`: the other side may still be working on one of them.
    * `is_repeat`: the outcome of an earlier attempt is unknown.
    """

    def __init__(self) -> None:
        self.possible = 0
        self.is_in_flight = False
        self.is_repeat = False

    @contextmanager
    def tracking(self) -> Iterator[None]:
        """Count the operations of the block."""
        token = _EFFECTS.set(self)
        try:
            yield
        finally:
            _EFFECTS.reset(token)

    def is_rejected(self, failure: Mapping[str, object]) -> bool:
        """Return whether the attempt with this failure had no effect. Its handler may say so."""
        if type(stated := failure.get(OUTCOME_UNKNOWN)) is bool:
            return not stated
        return not self.possible


_EFFECTS: ContextVar[ExternalEffects | None] = ContextVar("somart_effects", default=None)


def is_in_job() -> bool:
    """Return whether the running code belongs to an attempt of a job, real or explored."""
    return _EFFECTS.get() is not None


def begin_effect() -> None:
    """Note the start of an operation that no rollback undoes."""
    if (effects := _EFFECTS.get()) is not None:
        effects.possible += 1


def rule_out_effect() -> None:
    """Note that an operation that has begun is known to have changed nothing."""
    if (effects := _EFFECTS.get()) is not None:
        effects.possible -= 1


def note_in_flight() -> None:
    """Note that nobody waits for the end of an operation, which may take effect later."""
    if (effects := _EFFECTS.get()) is not None:
        effects.is_in_flight = True


def end_request(method: str, status: int) -> None:
    """Note a response. A 5xx status proves nothing, as a gateway may have lost the real one."""
    if 400 <= status < 500 or (method in SAFE_METHODS and 0 < status < 400):
        rule_out_effect()


def end_call(result: object) -> None:
    """Note the result of a Python function or a stub. A returned `error` is a rejection."""
    if type(result) is dict:
        status = result.get("status", result.get("_status"))
        if type(status) is int:
            end_request("", status)
        elif result.get("error") and result.get(OUTCOME_UNKNOWN) is not True:
            rule_out_effect()
