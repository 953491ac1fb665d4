"""The rights with which code runs: those of the call's caller, or of the system."""

from collections.abc import Callable, Coroutine, Generator
from functools import wraps
from inspect import iscoroutinefunction
from types import coroutine
from typing import Any

from ..context.call_context import SYSTEM, CallContext, CallerIdentity, Identity
from ..txn.transaction import CURRENT

Rights = Callable[[CallerIdentity], CallerIdentity]
"""Returns the rights with which a handler runs, given those of its caller."""

ANONYMOUS = Identity()
CHECKER = Identity()
"""The system while it evaluates a condition, whose reads cannot reach the program."""


def current_caller() -> CallerIdentity:
    """Return for whom the running code acts. The runtime's own work belongs to no call."""
    cause = CURRENT.get().cause
    return SYSTEM if cause is None else cause.caller or ANONYMOUS


def is_restricted(caller: CallerIdentity) -> bool:
    """Return whether policies apply to a caller."""
    return caller is not SYSTEM and caller is not CHECKER


def call_as(
    identity: CallerIdentity, cause: CallContext | None, function: Callable[..., Any], /, *args: Any
) -> Any:
    """Call a synchronous function with other rights."""
    if cause is None or cause.caller is CHECKER:
        return function(*args)
    caller, cause.caller = cause.caller, identity
    try:
        return function(*args)
    finally:
        cause.caller = caller


def running_as(identity: Identity, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that always runs with other rights."""
    return running_with(lambda _caller: identity, function)


def running_with(rights: Rights, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function whose rights derive from its caller's, and end when it returns."""

    def run(*args: Any) -> Any:
        return call_as(rights(current_caller()), CURRENT.get().cause, function, *args)

    async def run_async(*args: Any) -> Any:
        return await _resumed_as(rights(current_caller()), CURRENT.get().cause, function(*args))

    return wraps(function)(run_async if iscoroutinefunction(function) else run)


@coroutine
def _resumed_as(
    identity: CallerIdentity, cause: CallContext | None, running: Coroutine[Any, Any, Any]
) -> Generator[Any, Any, Any]:
    """Await a coroutine. While it is suspended, other items of a batch run without its rights."""
    resume: Callable[[Any], Any] = running.send
    sent = None

    def step() -> tuple[Any, CallerIdentity]:
        awaited = resume(sent)  # which may call `within_tenant`
        return awaited, (cause and cause.caller) or identity

    while True:
        try:
            awaited, identity = call_as(identity, cause, step)
        except StopIteration as end:
            return end.value
        try:
            resume, sent = running.send, (yield awaited)
        except BaseException as error:
            resume, sent = running.throw, error
