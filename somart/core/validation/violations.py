"""Finds the parts of a value that violate constraints, and tells old ones from new ones.

Stored rows may predate a constraint (design/schemas.md). Nothing here runs for a valid write.
"""

import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from ..errors import Blame, SomaError, type_error
from ..storage.value_codec import encode
from ..values import Value, Variant
from ..values.file_references import described_text
from ..values.markup import plain
from .constraints import ConstrainedType, unconstrained
from .declared_types import WITHIN, IntType, ListType, MapType, OptionalType, RecordType, Type
from .form_messages import INVALID, unmet_constraint
from .mismatch import (
    LONGEST_NAME,
    MAX_PROBLEMS,
    FieldPath,
    InvalidInput,
    Problem,
    TypeMismatch,
)
from .sum_types import SumType


class Violation(NamedTuple):
    """A `value` that violates its `kind`. `field` is its `location` without the keys of Maps."""

    kind: ConstrainedType
    value: Value
    location: FieldPath
    field: FieldPath


Tolerance = Callable[[Violation], bool]
"""Decides, once for each violation of a value, whether it is an old one."""


class ConstraintViolation(SomaError):
    """A rejection of a value that has its type, but violates a constraint."""

    status = 422

    def __init__(self, subject: str, violated: Sequence[Violation]) -> None:
        problems = []
        self.public_problems: list[Problem] = []
        """The problems without values and without the keys of Maps."""
        named = re.findall(r"^(?:parameter|field) '(\w+)'", subject)  # a scalar has no other name
        for kind, value, location, field in violated[:MAX_PROBLEMS]:
            message = (unmet_constraint(kind, value) or INVALID).message
            path = tuple(at[:LONGEST_NAME] if isinstance(at, str) else at for at in location)
            for problem in kind.unmet(value):
                problems.append(problem._replace(location=path))
                self.public_problems.append(problem._replace(got="", location=field))
                code, params = problem.reason
                self.blamed += (Blame((*named, *field), code, message, problem.wanted, params),)
        self.sentence = self.blamed[0].message if self.blamed else ""
        super().__init__(f"{subject}: {TypeMismatch(*problems)}")
        public = (f"{problem.prefix}expected {problem.wanted}" for problem in self.public_problems)
        self.client_message = "; ".join(public)
        self._public_message = f"{subject}: {self.client_message}"

    @property
    def public_message(self) -> str:
        """The message without values, which may come from rows that the client may not see."""
        return self._public_message


def admitted(kind: Type, value: Value, subject: str, tolerates: Tolerance | None = None) -> Value:
    """Convert a value whose old violations do not count. `subject` begins the error message.

    Raises ConstraintViolation for any other violation, and SomaError for another type.
    """
    try:
        value = unconstrained(kind.convert, value, WITHIN)
    except TypeMismatch as error:
        raise type_error(f"{subject}: {error}") from None
    if new := [part for part in violations(kind, value) if not (tolerates and tolerates(part))]:
        raise ConstraintViolation(subject, new) from None
    return value


def with_old_values(
    validate: Callable[[Sequence[Value]], list[Value]],
    kinds: Sequence[Type],
    given: Sequence[Value],
) -> list[Value]:
    """Return `validate(given)` for values of some types that may come from stored rows."""
    try:
        return validate(given)
    except InvalidInput:
        values: list[Value] = unconstrained(validate, given)
        typed = zip(kinds, values, strict=True)
        if all(is_suspect(part) for kind, value in typed for part in violations(kind, value)):
            return values
        raise


def violations(
    kind: Type, value: Value, location: FieldPath = (), field: FieldPath = ()
) -> Iterator[Violation]:
    """Yield the violations in a value that `kind` has converted."""
    if isinstance(kind, OptionalType):
        if value is not None:
            yield from violations(kind.inner, value, location, field)
    elif isinstance(kind, ConstrainedType):
        if kind.unmet(plain(value)):
            yield Violation(kind, plain(value), location, field)
        yield from violations(kind.inner, value, location, field)
    elif isinstance(kind, SumType):
        yield from violations(kind.payloads[value.name], value.payload, location, field)
    elif isinstance(kind, RecordType):
        for name in (name for name in kind.fields if name in value):
            yield from violations(kind.fields[name], value[name], (*location, name), (*field, name))
    elif isinstance(kind, ListType):
        for at, item in enumerate(value):
            yield from violations(kind.item, item, (*location, at), (*field, at))
    elif isinstance(kind, MapType):
        for key, item in value.items():
            if isinstance(kind.key, ConstrainedType):
                typed = int(key) if isinstance(kind.key.base, IntType) else key
                yield from violations(kind.key, typed, (*location, key), field)
            yield from violations(kind.item, item, (*location, key), field)


def contains_violation(kinds: Sequence[Type], values: Iterable[Value]) -> bool:
    """Return whether a part of some values has one of the types, and violates its constraints."""
    pending = list(values) if kinds else []
    for value in pending:  # grows during iteration
        if type(value) is list:
            pending += value
        elif type(value) in (dict, Variant):
            pending += (value if type(value) is dict else value.payload).values()
            for kind in kinds:
                with suppress(TypeMismatch):
                    if any(violations(kind, unconstrained(kind.convert, value, WITHIN))):
                        return True
    return False


# --- tolerances ---------------------------------------------------------------------------------


def is_suspect(violation: Violation) -> bool:
    """Tolerate what may come from a stored row, for a value that replaces no row."""
    return violation.kind.is_suspect()


def unchanged_from(kind: Type, old: Value) -> Tolerance:
    """Tolerate the violations of the value that is replaced. Items of a List may move."""
    known: Counter[Hashable] = Counter()
    with suppress(TypeMismatch):
        known.update(map(_identity, violations(kind, unconstrained(kind.convert, old, WITHIN))))

    def tolerates(violation: Violation) -> bool:
        known[identity := _identity(violation)] -= 1
        return known[identity] >= 0

    return tolerates


def _identity(violation: Violation) -> Hashable:
    names = tuple(at for at in violation.location if isinstance(at, str))
    return violation.kind, names, encode(violation.value)


def copied_from(sources: Iterable[Value]) -> Tolerance:
    """Tolerate the values that occur anywhere in the inputs of a conversion."""
    known, pending = set[Hashable](), list(sources)
    for value in map(plain, pending):  # grows during iteration
        known.add(_constrained_part(value))
        if type(value) is dict:
            known.update(value)
            pending += value.values()
        elif type(value) is list:
            pending += value
        elif type(value) is Variant:
            pending += value.payload.values()

    def tolerates(violation: Violation) -> bool:
        is_key = violation.location[-1:] == (described_text(violation.value),)
        return _constrained_part(violation.location[-1] if is_key else violation.value) in known

    return tolerates


def _constrained_part(value: Value) -> Hashable:
    """Return what constraints test. A collection keeps its length if its items are converted."""
    if type(value) in (list, dict):
        return type(value).__name__, len(value)
    return None if type(value) in (bool, Variant) else value
