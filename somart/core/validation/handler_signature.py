"""Binding of external input to a handler's parameters.

Arguments come from the path, then the query, then the body. Those of a message, a signal or a
command line are positional. Each is validated against its declared type, and a rejection names the
field, the value received and the type expected.
"""

import re
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from difflib import get_close_matches
from functools import cached_property
from itertools import islice
from typing import Any, NamedTuple, Protocol

from ..errors import wrong_arity
from ..model.parameter_sources import BODY, FIELD, UPLOAD
from ..model.stored_types import parse_type
from ..values import I64_MAX, I64_MIN, Value
from ..values.json_codec import keeping_digits
from .codecs import Codecs
from .declared_types import (
    ANYTHING,
    BoolType,
    DecimalType,
    MapType,
    OptionalType,
    RecordType,
    Type,
    is_binary,
    is_bytes,
    is_string,
)
from .forms import Form as Form
from .forms import (
    form_of,
    grouped,
    ignored_fields,
    is_blank,
    is_valid,
    read_field,
    read_form,
    unsent_control,
)
from .mismatch import (
    INVALID,
    LONGEST_NAME,
    NOTHING,
    REQUIRED,
    UNKNOWN_FIELD,
    FieldPath,
    InvalidInput,
    Problem,
    Reason,
    TypeMismatch,
    mismatch,
    preview_value,
)
from .sum_types import SumType
from .tagged_unions import TaggedUnion
lazy from ..model.program_spec import HandlerInfo
lazy from ..txn.program import ProgramSpec

_DECIMAL = re.compile(r"[+-]?[0-9]{1,30}")
MAX_UNKNOWN_FIELDS = 20
"""Maximum unknown fields listed in one error, because finding a similar name is slow."""
"""The value of `[serve] types` that passes input on without validation."""
CATCH_ALL = "request"
"""The handler for all other paths. It receives raw strings and bodies, whatever it declares."""
START_HOOKS = ("init", "start")
"""At startup, the runtime calls the first of these handlers that exists, once."""


class HandlerLike(Protocol):
    """The attributes of a handler that `HandlerContract` needs."""

    @property
    def name(self) -> str: ...

    @property
    def params(self) -> tuple[str, ...]: ...

    @property
    def types(self) -> tuple[str, ...]:
        """The declared types of the parameters; empty when they are not known."""

    @property
    def defaults(self) -> Mapping[str, Value]:
        """The default values of the parameters that have one."""

    @property
    def least(self) -> int:
        """The minimum number of arguments."""


def start_hook(handlers: Mapping[str, HandlerLike]) -> str | None:
    """Return the name of the startup handler, which only the runtime may call, or None."""
    return next((n for n in START_HOOKS if n in handlers and not handlers[n].params), None)


class FieldError(NamedTuple):
    """One field that failed validation.

    `field` begins with the handler's parameter, as in `order.lines.0`. `path` has only what the
    client has sent: `("lines", 0)` if the order is the whole body.
    """

    field: str
    got: str
    wanted: str
    path: FieldPath
    reason: Reason = INVALID

    def as_value(self, with_details: bool) -> dict[str, Value]:
        """Return the entry of `fields` for clients and the error handler."""
        entry: dict[str, Value] = {"field": self.field, "got": self.got, "wanted": self.wanted}
        if with_details:
            entry |= {"path": list(self.path), **self.reason.as_value()}
        return entry


class ValidationError(InvalidInput):
    """The input does not match the handler's parameters. The handler was not called."""

    def __init__(self, message: str, problems: Sequence[FieldError] = ()) -> None:
        super().__init__(message)
        self.problems = tuple(problems)


class ScalarBody(NamedTuple):
    """A body that is neither an object nor an array, for a `strict` contract."""

    value: Value
    is_json: bool


class HandlerContract:
    """The parameters of one handler, for validating calls."""

    def __init__(self, handler: HandlerLike, codecs: Codecs) -> None:
        self.name = handler.name
        self.params = handler.params
        self.defaults = handler.defaults
        self.least = handler.least
        self.to_wire = codecs.to_wire
        declared = () if handler.name == CATCH_ALL else handler.types
        known = [codecs.of(text) for text in declared]
        self.types = tuple(known) or (ANYTHING,) * len(self.params)
        self.typed_params = list(zip(self.params, self.types, strict=True))
        self.strict = bool(declared)
        """Whether any type is declared. A JSON body must then have the shape in OpenAPI."""
        parts = (*codecs.types.reachable(parse_type(text)) for text in declared)
        self.has_decimals = any(isinstance(codecs.of(x.text).base, DecimalType) for x in parts)
        self.reading: Callable[[], AbstractContextManager[None]] = (
            keeping_digits if self.has_decimals else nullcontext
        )
        """The context in which to parse and validate a request, so that Decimals are exact."""
        self.takes_bytes = any(map(is_bytes, self.types))
        self.takes_raw_body = self.takes_bytes or any(map(is_string, self.types))
        self.has_checkboxes = any(isinstance(kind, BoolType) for kind in self.types)
        self._accepts: tuple[tuple[str, type | None, Callable[[Value], Value]], ...] = tuple(
            (name, kind.exact, kind.decode)
            for name, kind in zip(self.params, self.types, strict=True)
        )

    def form_fields(self, has_type: Callable[[Type], bool]) -> frozenset[str]:
        """Return the names in a form that stand only for parameters or fields of some types."""
        fields = list(self.typed_params)
        for _, kind in self.typed_params:
            if type(record := kind.base) is RecordType:
                fields += [
                    (wire, record.fields[name]) for wire, name in record.by_wire_name.items()
                ]
        others = {name for name, kind in fields if not has_type(kind)}
        return frozenset(name for name, _ in fields if name not in others)

    @cached_property
    def binary_fields(self) -> frozenset[str]:
        """The names in a form whose files are needed as bytes."""
        return self.form_fields(is_binary)

    @cached_property
    def record_fields(self) -> frozenset[str]:
        """The names of the fields of its records, except those that a parameter has too."""
        records = (kind.base for kind in self.types if isinstance(kind.base, RecordType))
        fields = {*record.by_wire_name for record in records}
        return frozenset(fields.difference(self.params))

    def waits_for(self, name: str) -> bool:
        """Return whether the parameter `name` is required."""
        kind = self.types[self.params.index(name)]
        return name not in self.defaults and not isinstance(kind, OptionalType)

    def arguments(
        self, words: Sequence[str], query: Sequence[tuple[str, str]], body: Value | Form | None
    ) -> list[Value]:
        """Return the arguments for an HTTP request. Raises ValidationError.

        `words` are the decoded path segments, and `body` is None if there is no body.
        """
        if type(body) is dict and not words and not query and len(body) == len(self.params):
            try:
                return [
                    value if type(value := body[name]) is exact else accept(value)
                    for name, exact, accept in self._accepts
                ]
            except KeyError, TypeMismatch:
                pass  # the slow path below reports any error in detail
        return _ArgumentBinder(self).fill(words, query, body)

    def route_arguments(
        self,
        variables: Mapping[str, str],
        query: Sequence[tuple[str, str]],
        body: Value | Form | None,
        source: str,
    ) -> list[Value]:
        """Return the arguments for a request to a route. Raises ValidationError.

        `source` is that of the parameters in the body, or "" if they declare none.
        """
        return _ArgumentBinder(self).fill_route(variables, query, body, source)

    def takes_one_record(self, variables: Container[str]) -> bool:
        """Return whether a record is the only parameter besides a route's variables."""
        left = [type(kind) for name, kind in self.typed_params if name not in variables]
        return left == [RecordType]

    def record_arguments(self, variables: Mapping[str, str], body: Value) -> list[Value] | None:
        """Bind path variables and one record. None: `route_arguments` must decide."""
        args = []
        try:
            for name, kind in self.typed_params:
                if name in variables:
                    args.append(_segment(kind, variables[name]))
                elif type(body) is dict and name not in body:
                    args.append(kind.decode(body))
                else:
                    return None
        except TypeMismatch:
            return None
        return args

    def body_params(self, bound: Container[str]) -> list[str]:
        """Return the parameters besides `bound` that belong in a route's body.

        These are the ones that do not fit in a URL. If there is none, it is all of them.
        """
        left = [pair for pair in self.typed_params if pair[0] not in bound]
        return [name for name, kind in left if not kind.plain] or [name for name, _ in left]

    def values(self, given: Sequence[Value]) -> list[Value]:
        """Validate positional values and return the arguments. Raises ValidationError."""
        if len(given) == len(self.params):
            try:
                both = zip(self._accepts, given, strict=True)
                return [accept(one) for (_, _, accept), one in both]
            except TypeMismatch:
                pass  # the slow path below names every invalid argument
        return _ArgumentBinder(self).in_order(_accept, given)

    def named(self, given: Mapping[str, Value]) -> list[Value]:
        """Validate the values of some parameters and return the arguments. Raises the same."""
        return _ArgumentBinder(self).by_name(given)

    def texts(self, given: Sequence[str]) -> list[Value]:
        """Parse positional strings and return the arguments. Raises ValidationError."""
        return _ArgumentBinder(self).in_order(_read, given)


class ContractRegistry:
    """The contracts of a program's handlers, each created on first use."""

    def __init__(self, spec: ProgramSpec, codecs: Codecs | None = None) -> None:
        self.codecs = codecs or Codecs(spec.types)
        self._made: dict[int, tuple[HandlerInfo, HandlerContract]] = {}

    def of(self, handler: HandlerInfo) -> HandlerContract:
        """Return the contract for the parameters that external callers pass to `handler`."""
        found = self._made.get(id(handler))
        if found is None:  # keep a reference to the handler so that its id is not reused
            contract = HandlerContract(handler.given, self.codecs)
            found = self._made[id(handler)] = (handler, contract)
        return found[1]


class _ArgumentBinder:
    """The partly bound arguments of one call."""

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

    def fill_route(
        self,
        variables: Mapping[str, str],
        query: Sequence[tuple[str, str]],
        body: Value | Form | None,
        source: str,
    ) -> list[Value]:
        fields = grouped(form_of(query), self._contract.params) if query else {}
        for name, kind in self._contract.typed_params:
            if name in variables:
                self._bind_param(name, kind, _segment, variables[name])
            elif (
                name in fields and kind.plain and not self._is_left_blank(name, kind, fields[name])
            ):
                self._bind_param(name, kind, read_field, fields[name])
        if body is not None:
            self._bind_route_body(body, source)
        self._check_missing(True, self._whole_body_param(source) if body is None else None)
        return [self._given[name] for name in self._contract.params]

    def _whole_body_param(self, source: str) -> str | None:
        """Return the unbound parameter whose value is the whole body of a route, if any."""
        if len(self._given) == len(self._contract.params) or source in (FIELD, UPLOAD):
            return None
        name, *others = self._contract.body_params(self._given)
        kind = dict(self._unbound_params)[name]
        is_field = source != BODY and (kind.plain or is_binary(kind))
        return None if others or is_field else name

    def _bind_route_body(self, body: Value | Form, source: str) -> None:
        names = self._contract.body_params(self._given)
        if len(names) == 1 and source != FIELD:
            name, kind = names[0], dict(self._unbound_params)[names[0]]
            if source == BODY:
                self._bind_param(name, kind, _declared_body, body)
                return
            if not isinstance(body, dict) or self._is_route_body(name, kind, body, source):
                self._bind_param(name, kind, _whole_body, body)
                return
        if isinstance(body, dict):
            self._bind_fields(body)
        else:
            sent = body.value if isinstance(body, ScalarBody) else body
            self._problems.append(FieldError("body", preview_value(sent), "an object", ()))

    def _is_route_body(self, name: str, kind: Type, body: dict[str, Any], source: str) -> bool:
        """Return whether the body is the value of a route's only parameter that needs one.

        Generated clients send all arguments by name. JSON is read in that way only if it names
        another parameter too, or if it is no value of this one.
        """
        if isinstance(body, Form):
            if source == UPLOAD and any(type(values[-1]) is dict for values in body.values()):
                return False
        elif self._contract.strict and not kind.plain and body.keys() == {name}:
            return is_valid(kind, body) or self._is_whole_argument(name, kind, body)
        return self._is_whole_argument(name, kind, body)

    def by_name(self, given: Mapping[str, Value]) -> list[Value]:
        for name, kind in self._unbound_params:
            if name in given:
                self._bind_param(name, kind, _accept, given[name])
        self._check_missing(bool(given))
        return [self._given[name] for name in self._contract.params]

    def in_order(self, convert: Callable[[Type, Any], Value], given: Sequence[Any]) -> list[Value]:
        for one in given:
            self._bind_next(convert, one)
        self._check_missing(False)
        return [self._given[name] for name in self._contract.params]

    @property
    def _unbound_params(self) -> list[tuple[str, Type]]:
        return [pair for pair in self._contract.typed_params if pair[0] not in self._given]

    def _bind_next(self, convert: Callable[[Type, Any], Value], given: object) -> None:
        """Bind the first unbound parameter, or count an extra argument."""
        waiting = self._unbound_params
        if waiting:
            name, kind = waiting[0]
            self._bind_param(name, kind, convert, given)
        else:
            self._surplus += 1

    def _bind_query(self, pairs: Sequence[tuple[str, str]]) -> None:
        """Bind query fields by name if any names an unbound parameter, else by position."""
        waiting = dict(self._unbound_params)
        if not any(name in waiting for name, _ in pairs):
            for _, word in pairs:
                self._bind_next(_read, word)
            return
        fields = form_of(pairs)
        for name, kind in waiting.items():
            if name in fields and not self._is_left_blank(name, kind, fields[name]):
                self._bind_param(name, kind, read_field, fields[name])
        self._reject_unknown(name for name in fields if name not in waiting)

    def _bind_body(self, body: Value | Form) -> None:
        waiting = self._unbound_params
        if not isinstance(body, dict):
            self._bind_next(_whole_body, body)
            return
        if len(waiting) == 1 and self._is_whole_argument(*waiting[0], body):
            self._bind_next(_whole_body, body)
        else:
            self._bind_fields(body)

    def _bind_fields(self, body: dict[str, Any]) -> None:
        waiting = self._unbound_params
        if isinstance(body, Form):
            body = grouped(body, self._contract.params)
        for name, kind in waiting:
            if isinstance(body, Form):
                self._bind_form_field(name, kind, body)
            elif name in body:
                self._bind_param(name, kind, _decode, body[name])
        is_exact = self._contract.strict and not isinstance(body, Form)
        known = dict(waiting) if is_exact else self._contract.params
        ignored = ignored_fields(body) if isinstance(body, Form) else ()
        if waiting:
            self._reject_unknown(key for key in body if key not in known and key not in ignored)

    def _is_whole_argument(self, name: str, kind: Type, body: dict[str, Any]) -> bool:
        """Return whether the body is the value of the only unbound parameter.

        It is if the parameter takes a Map or a record. The exception is a body that only names
        parameters, as typed clients send it.
        """
        declared = kind.base
        if isinstance(declared, TaggedUnion):
            return name not in body or declared.options.tag in body
        if isinstance(declared, SumType):
            return name not in body and not (
                declared.plain and body.keys().isdisjoint(declared.variants)
            )
        if not takes_maps(kind):
            return False
        if isinstance(declared, RecordType):
            is_other = name not in declared.by_wire_name
            if declared.options.ignores_unknown and len(body) > 1:
                return True
            if is_other and name in (grouped(body) if isinstance(body, Form) else body):
                return False
        if name not in body:
            return not (isinstance(body, Form) and self._is_omitted_file(name, declared, body))
        if isinstance(body, Form) or not self._contract.strict:
            return False
        if any(key not in self._contract.params for key in body):
            return True
        named = body[name]
        return not (
            type(declared) is Type or type(named) is dict or (named is None and kind.optional)
        )

    def _is_omitted_file(self, name: str, kind: Type, form: Form) -> bool:
        """Return whether a form's fields are for other parameters than the Map or record `name`."""
        own = kind.by_wire_name if isinstance(kind, RecordType) else ()
        if any(other in form and other not in own for other, _ in self._unbound_params):
            return True
        return not form and not own and not self._contract.waits_for(name)

    def _bind_form_field(self, name: str, kind: Type, form: Form) -> None:
        if name in form:
            if not self._is_left_blank(name, kind, form[name]):
                self._bind_param(name, kind, read_field, form[name])
        elif name not in self._contract.defaults and unsent_control(kind) is not None:
            self._bind_param(name, kind, _accept, unsent_control(kind))

    def _is_left_blank(self, name: str, kind: Type, values: list[Value]) -> bool:
        return not self._contract.waits_for(name) and is_blank(kind, values)

    # --- validation -------------------------------------------------------------------------------

    def _bind_param(
        self, name: str, kind: Type, convert: Callable[[Type, Any], Value], given: object
    ) -> None:
        self._given[name] = None
        try:
            self._given[name] = convert(kind, given)
        except TypeMismatch as error:
            is_body = convert in (_declared_body, _whole_body)
            self._problems += field_errors(error.inside(name), is_body)

    def _reject_unknown(self, names: Iterable[str]) -> None:
        params = self._contract.params
        for name in islice(names, MAX_UNKNOWN_FIELDS if self._contract.strict else 0):
            if name in params:
                wanted = "only the value in the URL"
                self._problems.append(FieldError(name, "a second value", wanted, (name,)))
                continue
            name = name[:LONGEST_NAME]
            meant = get_close_matches(name, params, 1) or [f"one of {', '.join(params)}"]
            self._problems.append(
                FieldError(name, "an unknown field", meant[0], (name,), UNKNOWN_FIELD)
            )

    def _check_missing(self, named: bool, missing_body: str | None = None) -> None:
        """Fill in defaults, then raise ValidationError if there are any problems.

        Missing arguments are reported by name if the call was `named`, else as a wrong count.
        `missing_body` is the parameter that takes the whole body, if the request has none.
        """
        contract, got = self._contract, len(self._given) + self._surplus
        if len(self._given) == got == len(contract.params) and not self._problems:
            return
        is_complete = True
        for name, kind in self._unbound_params:
            if name in contract.defaults:
                self._given[name] = contract.defaults[name]
            elif isinstance(kind, OptionalType) or (named and kind.optional):
                self._given[name] = None
            else:
                is_complete = False
                path = () if name == missing_body else (name,)
                self._problems.append(FieldError(name, NOTHING, kind.name, path, REQUIRED))
        if self._surplus or not (is_complete or named):
            wrong = wrong_arity(contract.name, len(contract.params), got, contract.least)
            raise ValidationError(str(wrong), self._problems)
        if self._problems:
            raise invalid_fields(self._problems)


def _accept(kind: Type, value: Value) -> Value:
    return kind.accept(value)


def _read(kind: Type, word: str) -> Value:
    return kind.read(word)


def _decode(kind: Type, value: Value) -> Value:
    return kind.decode(value)


def _declared_body(kind: Type, body: Value | Form) -> Value:
    if isinstance(body, ScalarBody) and body.is_json:
        return kind.decode(body.value)
    return _whole_body(kind, body)


def _whole_body(kind: Type, body: Value | Form) -> Value:
    if isinstance(body, Form):
        return read_form(kind, body)
    if not isinstance(body, ScalarBody):
        return kind.decode(body)
    if not body.is_json:
        return kind.read_all([body.value])
    if kind.plain:
        raise mismatch("an object with this field", body.value)
    return kind.decode(body.value)


def takes_maps(kind: Type) -> bool:
    """Return whether a Map body can be the value of a parameter of this type."""
    return type(kind.base) in (Type, MapType, RecordType)


def _segment(kind: Type, word: str) -> Value:
    """Parse a path segment. For an untyped parameter, a 64-bit integer becomes an Int."""
    if type(kind) is Type and _DECIMAL.fullmatch(word) is not None:
        number = int(word)
        if I64_MIN <= number <= I64_MAX:
            return number
    return kind.read(word)


def field_errors(problems: Iterable[Problem], is_body: bool = False) -> list[FieldError]:
    """Return problems as a response lists them. `is_body`: their parameter is the whole body."""
    return [
        FieldError(".".join(map(str, path)), got, wanted, path[1:] if is_body else path, reason)
        for wanted, got, path, reason in problems
    ]


def invalid_fields(problems: Sequence[FieldError]) -> ValidationError:
    """Return the error that lists invalid fields."""
    texts = (f"{field}: expected {wanted}, got {got}" for field, got, wanted, *_ in problems)
    return ValidationError("; ".join(texts), problems)
