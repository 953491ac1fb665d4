"""The parameters of a route, by the part of the request that each is read from. No I/O."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

from ...model.parameter_sources import BODY, COOKIE, FIELD, HEADER, OUTSIDE_BODY, QUERY, header_name
from ...model.path_template import VARIABLE
from ...model.program_spec import HandlerInfo
from ...validation.declared_types import FileType, ListType, RecordType, Type, is_file
from ...validation.form_submission import submitted_form
from ...validation.form_values import filled_form, form_record
from ...validation.forms import (
    Form,
    form_of,
    grouped,
    is_blank,
    outer_name,
    read_field,
    read_record,
)
from ...validation.handler_signature import (
    ContractRegistry,
    FieldError,
    HandlerContract,
    ValidationError,
    field_errors,
    invalid_fields,
)
from ...validation.mismatch import NOTHING, REQUIRED, Problem, TypeMismatch
from ...values import Value
from ...values.dates import from_http_date
from ..messages.body_parsing import parse_query
from ..messages.message import Request
from .request_value import cookies_of


class HeadParameter(NamedTuple):
    """A parameter from the query, a header or a cookie.

    A record without a `wire` name has each of its fields there. `default` has at most one value.
    """

    position: int
    source: str
    wire: str
    kind: Type
    default: tuple[Value, ...]

    @property
    def sent_names(self) -> list[str]:
        """The names under which the parameter or its fields are sent."""
        record = self.kind.base
        if self.wire or not isinstance(record, RecordType):
            return [self.wire]
        return [self.sent_name(field) for field in record.fields]

    def sent_name(self, field: str) -> str:
        """Return the name under which a field of the record is sent."""
        record = self.kind.base
        assert isinstance(record, RecordType)
        usual = header_name(field) if self.source == HEADER else field
        return record.options.names.get(field, usual)

    def with_sent_path(self, problem: FieldError) -> FieldError:
        """Return a problem whose path begins with the name that is sent, such as a header's."""
        record = self.kind.base
        if self.wire or not problem.path or not isinstance(record, RecordType):
            return problem
        if (field := record.by_wire_name.get(str(problem.path[0]))) is None:
            return problem
        return problem._replace(path=(self.sent_name(field), *problem.path[1:]))

    def read(self, request: Request) -> Value:
        """Return the argument. Raises TypeMismatch, with the names that the client uses."""
        if not self.wire:
            return self._read_record(request)
        values = self._sent(request, [(self.wire, self.kind)]).get(self.wire)
        is_optional = bool(self.default) or self.kind.optional
        if is_optional and (values is None or is_blank(self.kind, values)):
            return next(iter(self.default), None)
        if values is None:
            raise TypeMismatch(Problem(self.kind.name, NOTHING, (self.wire,), REQUIRED))
        try:
            return read_field(self.kind, values)
        except TypeMismatch as error:
            raise TypeMismatch(*error.inside(self.wire)) from None

    def _read_record(self, request: Request) -> Value:
        record = self.kind.base
        assert isinstance(record, RecordType)
        names = {record.wire_name(field): self.sent_name(field) for field in record.fields}
        sent = self._sent(request, zip(names.values(), record.fields.values(), strict=True))
        form = Form((wire, sent[name]) for wire, name in names.items() if name in sent)
        if not form and (self.default or self.kind.optional):
            return next(iter(self.default), None)
        return read_record(record, form, ignored=None)

    def _sent(self, request: Request, wanted: Iterable[tuple[str, Type]]) -> Form:
        kinds = dict(wanted)
        if self.source == QUERY:
            return grouped(form_of(parse_query(request.query)), kinds)
        if self.source == COOKIE:
            return form_of(cookies_of(request).items())
        headers = Form()
        for name, kind in kinds.items():
            if (raw := request.headers.get(name.lower().encode())) is not None:
                value, is_list = raw.decode("latin-1"), isinstance(kind.base, ListType)
                value = from_http_date(value) if kind.base.name == "DateTime" else value
                headers[name] = [item.strip() for item in value.split(",")] if is_list else [value]
        return headers


class _QueryForm(HeadParameter):
    """A `Form<T>` from the query. Its `kind` is `T`."""

    __slots__ = ()

    def read(self, request: Request) -> Value:
        record, form = self.kind, form_of(parse_query(request.query))
        assert isinstance(record, RecordType)
        is_submitted = not grouped(form, record.by_wire_name).keys().isdisjoint(record.by_wire_name)
        return submitted_form(record, form) if is_submitted else filled_form(record, {})


class BodyForm(NamedTuple):
    """A `Form<T>` from the body, at a `position` among the parameters in the path."""

    position: int
    name: str
    record: RecordType
    in_path: HandlerContract

    def arguments(self, variables: Mapping[str, str], content: Value | Form | None) -> list[Value]:
        """Raises ValidationError for an invalid path, or invalid content that is not a form."""
        args = self.in_path.route_arguments(variables, (), None, BODY)
        try:
            if isinstance(content, Form):
                form = submitted_form(self.record, content)
            else:
                form = filled_form(self.record, self.record.decode(content), sent=content)
        except TypeMismatch as error:
            raise invalid_fields(field_errors(error.inside(self.name), is_body=True)) from None
        return [*args[: self.position], form, *args[self.position :]]


def _body_form(info: HandlerInfo, name: str, contracts: ContractRegistry) -> BodyForm:
    """Return the form `name` of a handler that has only its parameters in the path and the body."""
    at = info.params.index(name)
    record = contracts.codecs.of(info.types[at])
    assert isinstance(record, RecordType)
    params, types = ((*part[:at], *part[at + 1 :]) for part in (info.params, info.types))
    in_path = replace(info, params=params, types=types)
    return BodyForm(at, name, record, HandlerContract(in_path, contracts.codecs))


class RouteParameters:
    """The `head` parameters of a route, and the `contract` of the others under their wire names.

    `body_source` is the source of the parameters in the body, or "" if they declare none. `files`
    are the fields of a form that have the type `File`. A `Form<T>` appears as the `T` that clients
    send, and one in the body is also the `form`.
    """

    def __init__(self, info: HandlerInfo, contracts: ContractRegistry) -> None:
        takes_request, info = info.params != info.given.params, info.given
        self.head: list[HeadParameter] = []
        self.body_source = ""
        names, types, defaults, form = [], list[str](), dict[str, Value](), ""
        for position, name in enumerate(info.params):
            source, wire = info.sources.get(name, ("", name))
            default = (info.defaults[name],) if name in info.defaults else ()
            record = form_record(contracts.codecs.of(info.types[position])) if source else None
            if record and source == QUERY:
                self.head.append(_QueryForm(position, source, wire, record, (None,)))
            elif source in OUTSIDE_BODY:
                kind = contracts.codecs.of(info.types[position])
                self.head.append(HeadParameter(position, source, wire, kind, default))
            else:
                self.body_source, form = source or self.body_source, wire if record else form
                names.append(wire)
                types += [record.name] if record else info.types[position : position + 1]
                defaults |= {wire: default[0]} if default else {}
        self.has_declared_body = self.body_source in (BODY, FIELD)
        if info.route is not None and info.route.embed:
            self.body_source = FIELD
        others = replace(info, params=tuple(names), types=tuple(types), defaults=defaults)
        self.contract = HandlerContract(others, contracts.codecs)
        self.form = _body_form(others, form, contracts) if form else None
        self.files = self.contract.form_fields(is_file)
        self._in_path = VARIABLE.findall(info.route.path) if info.route else []
        self._plain = {name: kind.base for name, kind in self.contract.typed_params if kind.plain}
        shared = {outer_name(name) for parameter in self.head for name in parameter.sent_names}
        self.body_fields = self.contract.record_fields - shared
        """The fields of its records that no parameter reads from the query."""
        self._bracketed = {
            name
            for name, kind in self._plain.items()
            if isinstance(kind, ListType)
            or not (type(kind) is Type or takes_request or name in shared)
        }

    def query_fields(self, request: Request) -> list[tuple[str, str]]:
        """Return the query fields for the parameters of the contract that fit in a URL.

        They include `a[0]` for a List. They also do for a scalar, which rejects it, unless the
        handler can read it in another way: ignoring a filter would return the wrong rows.
        """
        return [
            (name, value)
            for name, value in parse_query(request.query)
            if name in self._plain or outer_name(name) in self._bracketed
        ]

    def raw_file(self, query: Iterable[tuple[str, str]]) -> str | None:
        """Return the required `File` that takes the whole body, if nothing else needs that."""
        contract = self.contract
        in_url = {*self._in_path, *(name for name, _ in query)}
        needed = [
            (name, kind)
            for name, kind in contract.typed_params
            if name not in in_url and contract.waits_for(name)
        ]
        return needed[0][0] if len(needed) == 1 and type(needed[0][1].base) is FileType else None

    def arguments(self, request: Request, bind_others: Callable[[], list[Value]]) -> list[Value]:
        """Return all arguments. Raises ValidationError with the problems of every source."""
        args, problems = list[Value](), list[FieldError]()
        try:
            args = bind_others()
        except ValidationError as invalid:
            problems += invalid.problems
        for parameter in self.head:
            try:
                args.insert(parameter.position, parameter.read(request))
            except TypeMismatch as error:
                problems += map(parameter.with_sent_path, field_errors(error.problems))
        if problems:
            raise invalid_fields(problems)
        return args
