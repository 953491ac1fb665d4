"""The one exception of Soma programs, and how Python's own exceptions become it.

`str(error)` is the text that a program sees in `.error` of `try`, and that the terminal shows after
`error: ` (core §3.13). `kind` tells the sources apart, for programs that handle errors from Python.
"""

from __future__ import annotations

import re
from typing import Any

from .base import limits

TYPE = "TypeError"
UNDEFINED_VARIABLE = "UndefinedVar"
UNDEFINED_FUNCTION = "UndefinedFn"
NO_HANDLER = "NoHandler"
REQUIRE_FAILED = "RequireFailed"
STACK_OVERFLOW = "StackOverflow"
INTERNAL = "Internal"
CONFLICT = "Conflict"
"""What the handler read kept changing: nothing has happened, try again."""
NO_QUORUM = "NoQuorum"
"""Too few members can be reached: nothing has happened, try again later."""
DEPOSED = "Deposed"
"""A tick came too late: another node has served its due time."""
UNAVAILABLE = "Unavailable"
"""Who has the data cannot be reached: nothing has happened, try again later."""
UNKNOWN = "Unknown"
"""No answer from a quorum in time: the write may have happened, or may still happen."""
STORAGE = "StorageError"
"""The disk, or what is stored there, is not as it should be."""

TOO_LARGE = "TooLarge"
"""More than one transaction may send to other nodes: nothing has happened, and never will so."""

FINAL = "Final"
"""What nobody can take back, in a call that is to leave nothing behind: it has not been done."""

_HARMLESS = frozenset({CONFLICT, NO_QUORUM, DEPOSED, UNAVAILABLE, TOO_LARGE})


class SomaError(Exception):
    """A run-time error of a Soma program."""

    status: int | None = None
    """The HTTP status that answers it, where it is known better than by `kind`."""
    value: Any = None
    """What a `require … else STATUS VALUE` tells the caller, None for other errors."""
    stored: int | None = None
    """Of a step of `each`: how many items those before it have stored, to go on from there. Of its
    own items none are, unless `kind` is UNKNOWN."""

    partial = False
    """Part of the call has happened: it was several transactions, and not the first has failed."""

    def __init__(self, message: str, kind: str = TYPE) -> None:
        super().__init__(message)
        self.message = message
        self.kind = kind

    @property
    def definite(self) -> bool | None:
        """Of an error of a cluster: True when it is certain that nothing has happened, and the call
        can be repeated (in smaller steps if it was too large), False when the writes may have
        happened or may still happen. None for errors of the program: they undo what the handler
        did, and repeating it would not help. False whenever part of the call has happened."""
        if self.kind == UNKNOWN or self.partial:
            return False
        return True if self.kind in _HARMLESS else None


def type_error(message: str) -> SomaError:
    """An error whose text is the bare message: the usual kind."""
    return SomaError(message)


def invalid_value(message: str) -> SomaError:
    """A builtin cannot read the data it was given. The response is 422, as for a parameter."""
    error = SomaError(message)
    error.status = 422
    return error


def undefined_variable(name: str) -> SomaError:
    return SomaError(f"undefined variable: {name}", UNDEFINED_VARIABLE)


def undefined_function(name: str, suggestion: str | None = None) -> SomaError:
    """A call that no builtin and no handler answers (builtins §1.4)."""
    hint = f" (did you mean '{suggestion}'?)" if suggestion is not None else ""
    return SomaError(f"undefined function: {name}{hint}", UNDEFINED_FUNCTION)


def no_handler(signal: str, cell: str) -> SomaError:
    message = f"no handler found for signal '{signal}' in cell '{cell}'"
    return SomaError(message, NO_HANDLER)


def require_failed(message: str) -> SomaError:
    """A broken `require`, `ensure`, invariant or transition."""
    return SomaError(f"require failed: {message}", REQUIRE_FAILED)


def illegal_transition(message: str) -> SomaError:
    """A transition that the lifecycle does not allow from where the instance is."""
    error = require_failed(message)
    error.status = 409
    return error


def stack_overflow() -> SomaError:
    return SomaError("stack overflow (recursion depth exceeded)", STACK_OVERFLOW)


def too_large(size: str, most: str) -> SomaError:
    """A transaction that other nodes could not take without harm; both texts have a unit."""
    return SomaError(
        f"the transaction is too large: it writes {size}, and {most} are the most; "
        f"{limits.SMALLER_STEPS}",
        TOO_LARGE,
    )


def too_many_bytes(size: int, most: int) -> SomaError:
    """The same for what is measured in bytes."""
    return too_large(f"{size / 2**20:.1f} MiB", f"{most / 2**20:.0f} MiB")


def wrong_arity(name: str, expected: int, got: int, least: int | None = None) -> SomaError:
    """A handler called with the wrong number of arguments (core §3.8). `least` is how many it needs
    where those at the end may be left out."""
    bound = ""
    if least is not None and least < expected:
        expected, bound = (least, "at least ") if got < least else (expected, "at most ")
    noun = "argument" if expected == 1 else "arguments"
    return SomaError(f"{name}() expected {bound}{expected} {noun}, got {got}")


def several_transactions(name: str) -> SomaError:
    """A handler with an `each`, called by another one, whose transaction would end halfway."""
    return SomaError(
        f"{name}() has an `each`, and so is several transactions: it can be called from outside"
        " only, not by another handler"
    )


def unsupported(name: str, family: str) -> SomaError:
    """A function of the prototype that programs may name but not call."""
    return SomaError(f"{name}() is not supported: {family} are not part of Soma")


# What `try` catches: errors of the program. Faults of the runtime itself are not among them.
FAILURES: tuple[type[Exception], ...] = (
    SomaError,
    RecursionError,
    NameError,
    ArithmeticError,
    IndexError,
)

_QUOTED_NAME = re.compile(r"'(\w+)'")


def as_soma_error(exc: BaseException) -> SomaError:
    """The error that a program sees for any exception; the original stays as `__cause__`."""
    if isinstance(exc, SomaError):
        return exc
    error = _translate(exc)
    error.__cause__ = exc
    return error.with_traceback(exc.__traceback__)


def _translate(exc: BaseException) -> SomaError:
    if isinstance(exc, RecursionError):
        return stack_overflow()
    if isinstance(exc, NameError):  # also UnboundLocalError, which does not carry its name
        found = _QUOTED_NAME.search(str(exc))
        name = exc.name or (found.group(1) if found else str(exc))
        # The compiler appends "_" to names that Python or the runtime needs, or that end in one.
        return undefined_variable(name[:-1] if name[1:].endswith("_") else name)
    if isinstance(exc, IndexError):  # of a buffer: native handlers use Python's own indexing
        return SomaError("buffer index out of range")
    if isinstance(exc, MemoryError):
        return SomaError("out of memory", INTERNAL)
    return SomaError(f"internal error: {type(exc).__name__}: {exc}", INTERNAL)
