"""What a handler takes from outside, and how a request fills it.

Arguments come from the path, then from the query, then from the body; from a message, a signal or
a command line they come in order. Each is checked against its declared type; what does not fit is
refused with its name, what came and what is wanted.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from difflib import get_close_matches
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ..errors import wrong_arity
from ..values import I64_MAX, I64_MIN, Value
from .declared_types import (
    ANYTHING,
    BoolType,
    ListType,
    OptionalType,
    Records,
    RecordType,
    Type,
    TypeMismatch,
    is_bytes,
    is_string,
    records_of,
    required,
    type_of,
)

if TYPE_CHECKING:
    from ..model.program_spec import HandlerInfo, ProgramSpec

_DECIMAL = re.compile(r"[+-]?[0-9]{1,30}")
MAX_UNKNOWN_FIELDS = 20
"""Unknown fields that one error names: looking for a similar name is slow."""
_LONGEST_NAME = 100
NOTHING = "nothing"
LOOSE = "loose"
"""`[serve] types`: what comes in is passed on as it is."""
CATCH_ALL = "request"
"""The handler of all other paths. It gets texts and bodies as they are, whatever it declares."""


class HandlerLike(Protocol):
    """What a contract needs to know of a handler."""

    @property
    def name(self) -> str: ...

    @property
    def params(self) -> tuple[str, ...]: ...

    @property
    def types(self) -> tuple[str, ...]:
        """The declared types of the parameters; empty when they are not known."""

    @property
    def defaults(self) -> Mapping[str, Value]:
        """What a parameter is when nothing is sent for it, for those that say so."""

    @property
    def least(self) -> int:
        """How many arguments a call has at least."""


class FieldError(NamedTuple):
    """One field that does not fit."""

    field: str
    got: str
    wanted: str


class ValidationError(Exception):
    """The input does not fit the handler: nothing has been called."""

    def __init__(self, message: str, problems: Sequence[FieldError] = ()) -> None:
        super().__init__(message)
        self.problems = tuple(problems)


class Form(dict[str, list[Value]]):
    """The fields of a form or a query, each with all its values: texts, or Maps for files."""


class HandlerContract:
    """The parameters of one handler. `loose`: their types are documentation."""

    def __init__(self, handler: HandlerLike, records: Records, loose: bool = False) -> None:
        self.name = handler.name
        self.params = handler.params
        self.defaults = handler.defaults
        self.least = handler.least
        declared = () if loose or handler.name == CATCH_ALL else handler.types
        known = [type_of(text, records) for text in declared]
        self.types = tuple(known) or (ANYTHING,) * len(self.params)
        self.strict = bool(declared)
        self.takes_bytes = any(map(is_bytes, self.types))
        self.takes_raw_body = self.takes_bytes or any(map(is_string, self.types))
        self.has_checkboxes = any(isinstance(kind, BoolType) for kind in self.types)
        self._accepts: tuple[tuple[str, type | None, Callable[[Value], Value]], ...] = tuple(
            (name, kind.exact, kind.accept)
            for name, kind in zip(self.params, self.types, strict=True)
        )

    def waits_for(self, name: str) -> bool:
        """Whether a call has to give this parameter."""
        kind = self.types[self.params.index(name)]
        return name not in self.defaults and not isinstance(kind, OptionalType)

    def arguments(
        self, words: Sequence[str], query: Sequence[tuple[str, str]], body: Value | Form | None
    ) -> list[Value]:
        """The arguments of a call. Raises Unfit.

        `words` are the path's segments, decoded; `body` is None without one.
        """
        if type(body) is dict and not words and not query and len(body) == len(self.params):
            try:
                return [
                    value if type(value := body[name]) is exact else accept(value)
                    for name, exact, accept in self._accepts
                ]
            except (KeyError, TypeMismatch):
                pass  # said more closely below, if it is wrong at all
        return _ArgumentBinder(self).fill(words, query, body)

    def values(self, given: Sequence[Value]) -> list[Value]:
        """The arguments of a call that gives values in their order. Raises Unfit."""
        if len(given) == len(self.params):
            try:
                both = zip(self._accepts, given, strict=True)
                return [accept(one) for (_, _, accept), one in both]
            except TypeMismatch:
                pass  # said with the names of all that does not fit below
        return _ArgumentBinder(self).in_order(_accept, given)

    def texts(self, given: Sequence[str]) -> list[Value]:
        """The arguments that texts stand for, in their order. Raises Unfit."""
        return _ArgumentBinder(self).in_order(_read, given)


class ContractRegistry:
    """The contracts of all handlers of a program, each made when it is first asked for."""

    def __init__(self, spec: ProgramSpec) -> None:
        self.records = records_of(spec.records)
        self.loose = spec.manifest.serve.types == LOOSE
        self._made: dict[int, tuple[HandlerInfo, HandlerContract]] = {}

    def of(self, handler: HandlerInfo) -> HandlerContract:
        """What callers from outside give to a handler."""
        found = self._made.get(id(handler))
        if found is None:  # the handler is kept beside it, so that nothing else gets its id
            contract = HandlerContract(handler.given, self.records, self.loose)
            found = self._made[id(handler)] = (handler, contract)
        return found[1]


class _ArgumentBinder:
    """The arguments of one call, as far as they are known."""

    def __init__(self, contract: HandlerContract) -> None:
        self._contract = contract
        self._given: dict[str, Value] = {}
        self._surplus = 0
        self._problems: list[FieldError] = []

    def fill(
        self, words: Sequence[str], query: Sequence[tuple[str, str]], body: Value | Form | None
    ) -> list[Value]:
        for word in words:
            self._bind_next(_segment, word)
        if query:
            self._bind_query(query)
        if body is not None:
            self._bind_body(body)
        self._check_missing(isinstance(body, dict))
        return [self._given[name] for name in self._contract.params]

    def in_order(self, convert: Callable[[Type, Any], Value], given: Sequence[Any]) -> list[Value]:
        for one in given:
            self._bind_next(convert, one)
        self._check_missing(False)
        return [self._given[name] for name in self._contract.params]

    @property
    def _unbound_params(self) -> list[tuple[str, Type]]:
        both = zip(self._contract.params, self._contract.types, strict=True)
        return [(name, kind) for name, kind in both if name not in self._given]

    def _bind_next(self, convert: Callable[[Type, Any], Value], given: object) -> None:
        """Fills the first parameter that is open."""
        waiting = self._unbound_params
        if waiting:
            name, kind = waiting[0]
            self._bind_param(name, kind, convert, given)
        else:
            self._surplus += 1

    def _bind_query(self, pairs: Sequence[tuple[str, str]]) -> None:
        """By name, when the names are those of parameters; else in order."""
        waiting = dict(self._unbound_params)
        if not any(name in waiting for name, _ in pairs):
            for _, word in pairs:
                self._bind_next(_read, word)
            return
        fields = form_of(pairs)
        for name, kind in waiting.items():
            if name in fields and not self._is_left_blank(name, kind, fields[name]):
                self._bind_param(name, kind, _field, fields[name])
        self._reject_unknown(name for name in fields if name not in waiting)

    def _bind_body(self, body: Value | Form) -> None:
        waiting = self._unbound_params
        if not isinstance(body, dict):
            self._bind_next(_accept, body)
            return
        if len(waiting) == 1 and self._is_whole_argument(*waiting[0], body):
            self._bind_next(_whole_form if isinstance(body, Form) else _accept, body)
            return
        for name, kind in waiting:
            if isinstance(body, Form):
                self._bind_form_field(name, kind, body)
            elif name in body:
                self._bind_param(name, kind, _accept, body[name])
        if waiting:
            self._reject_unknown(name for name in body if name not in self._contract.params)

    def _is_whole_argument(self, name: str, kind: Type, body: dict[str, Any]) -> bool:
        """Return whether the body is the value of the only unbound parameter.

        It is if the parameter takes a Map or a record. The exception is a body that only names
        parameters, as typed clients send it.
        """
        if not takes_maps(kind):
            return False
        if name not in body:
            return True
        declared = required(kind)
        if isinstance(declared, RecordType) and name not in declared.fields:
            return False
        if isinstance(body, Form) or not self._contract.strict:
            return False
        if any(key not in self._contract.params for key in body):
            return True
        named = body[name]
        return not (
            type(declared) is Type or type(named) is dict or (named is None and kind.optional)
        )

    def _bind_form_field(self, name: str, kind: Type, form: Form) -> None:
        if name in form:
            if not self._is_left_blank(name, kind, form[name]):
                self._bind_param(name, kind, _field, form[name])
        elif name not in self._contract.defaults:
            self._given.update(_unsent_controls({name: kind}))

    def _is_left_blank(self, name: str, kind: Type, values: list[Value]) -> bool:
        return not self._contract.waits_for(name) and _is_blank(kind, values)

    # --- judging ---------------------------------------------------------------------------------

    def _bind_param(
        self, name: str, kind: Type, convert: Callable[[Type, Any], Value], given: object
    ) -> None:
        self._given[name] = None
        try:
            self._given[name] = convert(kind, given)
        except TypeMismatch as mismatch:
            place = ".".join(map(str, (name, *mismatch.place)))
            self._problems.append(FieldError(place, mismatch.got, mismatch.wanted))

    def _reject_unknown(self, names: Iterable[str]) -> None:
        params = self._contract.params
        for name in islice(names, MAX_UNKNOWN_FIELDS if self._contract.strict else 0):
            name = name[:_LONGEST_NAME]
            meant = get_close_matches(name, params, 1) or [f"one of {', '.join(params)}"]
            self._problems.append(FieldError(name, "an unknown field", meant[0]))

    def _check_missing(self, named: bool) -> None:
        """Judges what is missing: by name where names were given, else by number."""
        contract, got = self._contract, len(self._given) + self._surplus
        for name, kind in self._unbound_params:
            if name in contract.defaults:
                self._given[name] = contract.defaults[name]
            elif isinstance(kind, OptionalType) or (named and kind.optional):
                self._given[name] = None
        missing = self._unbound_params
        self._problems += [FieldError(name, NOTHING, kind.name) for name, kind in missing]
        if self._surplus or (missing and not named):
            wrong = wrong_arity(contract.name, len(contract.params), got, contract.least)
            raise ValidationError(str(wrong), self._problems)
        if self._problems:
            raise ValidationError(_format_errors(self._problems), self._problems)


def form_of(pairs: Iterable[tuple[str, str]]) -> Form:
    """Pairs of names and values, by name."""
    found = Form()
    for name, value in pairs:
        found.setdefault(name, []).append(value)
    return found


def last_values(form: Form) -> dict[str, Value]:
    """The fields as a Map of Strings; of equal names the last one counts."""
    return {name: values[-1] for name, values in form.items()}


def _accept(kind: Type, value: Value) -> Value:
    return kind.accept(value)


def _read(kind: Type, word: str) -> Value:
    return kind.read(word)


def _field(kind: Type, values: list[Value]) -> Value:
    if all(type(value) is str for value in values):
        return kind.read_all(values)
    return kind.accept(values if isinstance(kind, ListType) else values[-1])


def _is_blank(kind: Type, values: list[Value]) -> bool:
    """Return whether a field was left empty. For a String, that is the value `""`."""
    return values == [""] and not is_string(kind) and type(required(kind)) is not Type


def _unsent_controls(fields: Mapping[str, Type]) -> dict[str, Value]:
    """Return the values of controls that browsers omit: unticked boxes and empty selections."""
    return {
        name: False if isinstance(kind, BoolType) else []
        for name, kind in fields.items()
        if isinstance(kind, BoolType | ListType)
    }


def _whole_form(kind: Type, form: Form) -> Value:
    """Convert a form to a record field by field, or to a Map."""
    record = required(kind)
    if not isinstance(record, RecordType):
        return kind.accept(last_values(form))
    found = _unsent_controls(record.fields)
    for name, values in form.items():
        wanted = record.fields.get(name, ANYTHING)
        try:
            if not (wanted.optional and _is_blank(wanted, values)):
                found[name] = _field(wanted, values)
        except TypeMismatch as mismatch:
            raise mismatch.inside(name) from None
    return record.accept(found)


def takes_maps(kind: Type) -> bool:
    """Whether a body that is a Map may be the value of a parameter of this type."""
    try:
        kind.accept({})
    except TypeMismatch as mismatch:
        return bool(mismatch.place)  # a record, which wants fields
    return True


def _segment(kind: Type, word: str) -> Value:
    """A segment of a path. Where nothing is declared, what reads as a 64-bit Int is one."""
    if type(kind) is Type and _DECIMAL.fullmatch(word) is not None:
        number = int(word)
        if I64_MIN <= number <= I64_MAX:
            return number
    return kind.read(word)


def _format_errors(problems: Sequence[FieldError]) -> str:
    return "; ".join(f"{field}: expected {wanted}, got {got}" for field, got, wanted in problems)
