"""The exception type of Soma programs, and the translation of Python exceptions into it.

`str(error)` is the message that a program sees in the `.error` of a `try`, and that the terminal
prints after `error: `. `kind` classifies the error for Python callers.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from .base import limits
from .base.log_escaping import printable
from .base.secret_text import mask_text, without_settings

TYPE = "TypeError"
UNDEFINED_VARIABLE = "UndefinedVar"
UNDEFINED_FUNCTION = "UndefinedFn"
NO_HANDLER = "NoHandler"
REQUIRE_FAILED = "RequireFailed"
STACK_OVERFLOW = "StackOverflow"
INTERNAL = "Internal"
CONFLICT = "Conflict"
"""The data that the handler read kept changing. Nothing was committed; retry."""
NO_QUORUM = "NoQuorum"
"""Too few members are reachable. Nothing was committed; retry later."""
DEPOSED = "Deposed"
"""A timer tick came too late: another node has already served its due time."""
UNAVAILABLE = "Unavailable"
"""The nodes that hold the data are unreachable. Nothing was committed; retry later."""
UNKNOWN = "Unknown"
"""No quorum responded in time. The write may have committed, or may still commit."""
STORAGE = "StorageError"
"""The disk failed, or the stored data is damaged."""

TOO_LARGE = "TooLarge"
"""The transaction is too large to commit. Nothing was committed, and a retry cannot succeed."""

READ_LIMIT = "ReadLimit"
"""The transaction would read more rows than `[serve] max_rows_read` allows."""

FINAL = "Final"
"""A call that must leave no effects attempted an irreversible action, which was not performed."""

CONCEALED = "the call failed while it used encrypted data; the details are in the log"

_STATUS = {
    FINAL: 405,
    REQUIRE_FAILED: 409,
    CONFLICT: 409,
    TOO_LARGE: 413,
    NO_QUORUM: 503,
    UNAVAILABLE: 503,
    UNKNOWN: 504,
}
CONSTRAINT_VIOLATED = ": constraint violated"
"""Generated code appends this to the text after the `else` of a `require`."""
_HARMLESS = frozenset({CONFLICT, NO_QUORUM, DEPOSED, UNAVAILABLE, TOO_LARGE, READ_LIMIT})


class BrokenRule(NamedTuple):
    """The rule that has rejected a transaction. That `is_bug` unless the rule is `[enforced]`."""

    title: str
    is_bug: bool = False


class Blame(NamedTuple):
    """An input that has caused a rejection. Its `path` has the program's names, and row numbers.

    `message` is for a form. `code`, `wanted` and `params` are for the `fields` of a JSON error.
    A builtin knows no path, but the `source` that it has failed to read, such as a file.
    """

    path: tuple[str | int, ...]
    code: str
    message: str
    wanted: str = "another value"
    params: Mapping[str, Any] = {}
    source: Any = None


class SomaError(Exception):
    """A run-time error of a Soma program."""

    status: int | None = None
    """The HTTP status of the response, if it is more specific than `kind` implies."""
    value: Any = None
    """The VALUE of a failed `require … else STATUS VALUE`; None for other errors."""
    stored: int | None = None
    """For a failed batch of `each`, the number of items that earlier batches committed, which is
    where to resume. None of the failed batch's items are committed, unless `kind` is UNKNOWN.
    """

    partial = False
    """Whether the call took partial effect: it ran as several transactions and a later one failed.
    """

    is_resent = False
    """Whether it rejects a copy of a form that has already taken effect."""

    is_violation = False
    """Whether a rule rejected the transaction."""

    broken_rule: BrokenRule | None = None
    """The rule that rejected it. The error of an `each` keeps that of its cause."""

    is_concealed = False
    """Whether the message may quote encrypted data, so that only the log may have it."""

    secrets: Sequence[str] = ()
    """The secrets among the variables of the failed call, which its message may quote."""

    detail = ""
    """What operators may see beyond the message, such as that of a Python exception."""

    client_message = ""
    """The message for HTTP clients, if this one names slots or constructs of the language."""

    sentence = ""
    """The message for the user of a form, if the runtime has a better one than for the status."""

    blamed: tuple[Blame, ...] = ()
    """The inputs that have caused the rejection."""

    form: Any = None
    """The form that `form?` has rejected, or else the last one that `bind_form` has returned."""

    failed_check: Literal["requirement", "invariant"] | None = None
    """What has rejected the call. The errors of `delegate` and `each` keep that of their cause."""

    requirement = ""
    """For an error of `require_failed`, its message without the common beginning."""

    required_reason = ""
    """The text after the `else` of the `require` that has failed."""

    duplicate_fields: tuple[str, ...] = ()
    """The fields of the `unique` that has rejected a write."""

    rejected_option: object = None
    """The zone, pattern or rounding mode that a builtin has rejected."""

    delegations = 0
    """The number of `delegate` calls that have passed the error on."""

    def __init__(self, message: str, kind: str = TYPE) -> None:
        self.message = without_settings(message)
        super().__init__(self.message)
        self.kind = kind

    def conceal(self) -> None:
        """Keep the message from clients, if the runtime wrote it and may have quoted a value."""
        self.is_concealed = self.value is None and self.kind in (TYPE, INTERNAL)
        if self.is_concealed and any(blame.source is not None for blame in self.blamed):
            self.sentence = ""  # the source may be encrypted data, and not the caller's upload

    def mask(self) -> None:
        """Remove the `secrets` from the message of a failure, before anybody logs it."""
        self.message = mask_text(self.message, self.secrets)
        self.args = (self.message,)

    @property
    def bare_message(self) -> str:
        """The message for a report that already says that something was rejected."""
        return self.requirement or self.message

    @property
    def public_message(self) -> str:
        """The message without encrypted data and database addresses."""
        if self.is_concealed:
            return CONCEALED
        return str(self) if self.value is not None else without_database(str(self))

    @property
    def definite(self) -> bool | None:
        """Whether the call is known not to have committed.

        True for a cluster error after which the call can be retried (in smaller batches if it was
        too large). False if the writes may have committed or may still commit, or if the call took
        partial effect. None for program errors, which roll the handler back and would recur on a
        retry.
        """
        if self.kind == UNKNOWN or self.partial:
            return False
        return True if self.kind in _HARMLESS else None


class UnreadFile(SomaError):
    """The `content` of a streamed file is needed where its chunks cannot be read."""

    def __init__(self) -> None:
        super().__init__(
            "a streamed file's content is not in memory here:"
            " read `file.content` in a handler, or send the file with `send_file`"
        )


def error_status(error: SomaError) -> int:
    """Return the status of the program's rejection, else that of the error's kind, else 500."""
    return error.status or _STATUS.get(error.kind, 500)


def without_database(message: str) -> str:
    """Remove a database's URL from a message, and the driver's reason, which repeats its parts."""
    before, url, after = message.partition(" postgresql://")
    return f"{before} {after.partition(' ')[2].partition(':')[0]}".rstrip() if url else message


def type_error(message: str) -> SomaError:
    """Return an error of the default kind, with `message` as its whole text."""
    return SomaError(message)


def invalid_value(message: str, option: object = None) -> SomaError:
    """Return the error for data that a builtin cannot read. Its status is 422, as for arguments."""
    error = SomaError(message)
    error.rejected_option = option
    error.status = 422
    return error


def unreadable_source(message: str, sentence: str, source: Any) -> SomaError:
    """Return an `invalid_value`. A form that has sent the `source` shows the `sentence` there."""
    error = invalid_value(message)
    error.blamed = (Blame((), "invalid", sentence, source=source),)
    return error


def undefined_variable(name: str) -> SomaError:
    return SomaError(f"undefined variable: {name}", UNDEFINED_VARIABLE)


def undefined_function(name: str, suggestion: str | None = None) -> SomaError:
    """Return the error for a call that matches no builtin and no handler."""
    hint = f" (did you mean '{suggestion}'?)" if suggestion is not None else ""
    return SomaError(f"undefined function: {name}{hint}", UNDEFINED_FUNCTION)


def no_handler(signal: str, cell: str) -> SomaError:
    message = f"no handler found for signal '{printable(signal)}' in cell '{printable(cell)}'"
    return SomaError(message, NO_HANDLER)


def require_failed(message: str) -> SomaError:
    """Return the error for a failed `require`, invariant or transition."""
    error = SomaError(f"require failed: {message}", REQUIRE_FAILED)
    error.failed_check = "requirement"
    error.requirement = without_settings(message)
    if message.endswith(CONSTRAINT_VIOLATED):
        error.required_reason = error.requirement.removesuffix(CONSTRAINT_VIOLATED)
    return error


def invariant_violated(slot: str, write: str) -> SomaError:
    """Return the error for a write that a memory invariant rejects."""
    error = require_failed(f"memory invariant violated on '{slot}' after {write}")
    error.failed_check = "invariant"
    return error


def illegal_transition(message: str) -> SomaError:
    """Return the error for a transition that is not allowed from the entity's current state."""
    error = require_failed(message)
    error.status, error.client_message = 409, "the request is not allowed in the current state"
    error.sentence = "This is not possible in the current state."
    return error


def delegation_failed(cause: SomaError) -> SomaError:
    """Return the error of a `delegate` whose handler has failed."""
    error = SomaError(f"delegate error: {cause}")
    error.failed_check = cause.failed_check
    error.delegations = cause.delegations + 1
    return error


def stack_overflow() -> SomaError:
    return SomaError("stack overflow (recursion depth exceeded)", STACK_OVERFLOW)


def too_large(size: str, most: str, advice: str = limits.SMALLER_STEPS) -> SomaError:
    """Return the error for a transaction too large to replicate. Both arguments include a unit."""
    return SomaError(
        f"the transaction is too large: it writes {size}, and {most} are the most; {advice}",
        TOO_LARGE,
    )


def too_many_bytes(size: int, most: int, advice: str = limits.SMALLER_STEPS) -> SomaError:
    """Return the `too_large` error for sizes given in bytes."""
    return too_large(f"{size / 2**20:.1f} MiB", f"{most / 2**20:.0f} MiB", advice)


def wrong_arity(name: str, expected: int, got: int, least: int | None = None) -> SomaError:
    """Return the error for a call with the wrong number of arguments.

    `least` is the minimum number if trailing parameters are optional.
    """
    bound = ""
    if least is not None and least < expected:
        expected, bound = (least, "at least ") if got < least else (expected, "at most ")
    noun = "argument" if expected == 1 else "arguments"
    return SomaError(f"{name}() expected {bound}{expected} {noun}, got {got}")


def several_transactions(name: str) -> SomaError:
    """Return the error for calling a handler that contains `each` from another handler, whose
    transaction would be committed halfway.
    """
    return SomaError(
        f"{name}() has an `each`, and so is several transactions: it can be called from outside"
        " only, not by another handler"
    )


# The exceptions that `try` catches: program errors, but not faults in the runtime itself.
FAILURES: tuple[type[Exception], ...] = (
    SomaError,
    RecursionError,
    NameError,
    ArithmeticError,
    IndexError,
)

_QUOTED_NAME = re.compile(r"'(\w+)'")


def omitted(message: str) -> Callable[[str], Any]:
    """Return the `__getattr__` of a placeholder in a vendored runtime (design/tooling.md)."""

    class Omitted:
        def __init__(self, *args: object, **kwargs: object) -> None:
            raise SomaError(message)

    def attribute(name: str) -> type:
        if name.startswith("__"):
            raise AttributeError(name)
        return Omitted

    return attribute


def ungrouped(error: BaseException) -> BaseException:
    """Return the only exception within the groups of nested nurseries, or else what is left."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


def as_soma_error(exc: BaseException) -> SomaError:
    """Convert any exception to the error that a program sees, with the original as `__cause__`."""
    if isinstance(exc, SomaError):
        return exc
    error = _translate(exc)
    error.__cause__ = exc
    return error.with_traceback(exc.__traceback__)


def _translate(exc: BaseException) -> SomaError:
    if isinstance(exc, RecursionError):
        return stack_overflow()
    if isinstance(exc, NameError):  # includes UnboundLocalError, which has no `name`
        found = _QUOTED_NAME.search(str(exc))
        name = exc.name or (found.group(1) if found else str(exc))
        # The compiler appends "_" to names that Python or the runtime reserves, or that end in "_".
        return undefined_variable(name[:-1] if name[1:].endswith("_") else name)
    if isinstance(exc, MemoryError):
        return SomaError("out of memory", INTERNAL)
    return SomaError(f"internal error: {type(exc).__name__}: {exc}", INTERNAL)
