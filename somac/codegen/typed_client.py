"""Generates a package's typed client, with a method for each handler callable over HTTP."""

import json
import keyword
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from somart.core.model.parameter_sources import BODY, FIELD, OUTSIDE_BODY, QUERY
from somart.core.model.stored_types import NO_OPTIONS
from somart.core.validation.handler_signature import CATCH_ALL
from somart.core.values import Value, Variant
from somart.core.values.json_codec import to_json
from somart.core.values.scalars import SPELLINGS

from ..frontend import nodes as n
from ..frontend.expansion.builtin_types import formatted_types
from ..frontend.expansion.decimals import has_decimals
from ..frontend.expansion.form_records import form_record
from ..frontend.program import Program, handlers_of
from ..frontend.syntax.printer import params_text, type_text
from ..resolve.annotations.access_control import SIGNED, key_header, names_of
from ..resolve.annotations.routes import (
    EMBED,
    cells_with_handlers,
    route_of,
    routed_cells,
    status_of,
)
from ..resolve.annotations.wire_options import (
    declared_source,
    fits_query,
    is_file,
    parameter_sources,
    wire_options,
)
from ..resolve.stored.constant_values import param_default
from ..resolve.web.served_handlers import SOCKET, is_served
from .descriptions.response_types import ResponseAnalysis
from .naming.name_mangling import NameAllocator, attribute_name, class_name, python_name
from .naming.routines import Routines
from .python.literals import literal
from .python.templates import render

_CLASSES = {name: scalar.python_type for name, scalar in SPELLINGS.items()}
_PLAIN = {name: cls.__name__ for name, cls in _CLASSES.items() if cls.__module__ == "builtins"}
_OBJECTS = {
    name: (cls.__module__, cls.__name__) for name, cls in _CLASSES.items() if name not in _PLAIN
}
"""The module and class of the types whose JSON strings the client turns into objects."""
_OWN_NAMES = (
    "Literal",
    "AsyncClient",
    "BaseAsyncClient",
    "BaseClient",
    "Client",
    "NotRequired",
    "ServiceError",
    "TypedDict",
    "Value",
)
_STREAM = "200 text/event-stream"
_NO_CONTENT = 204
_RAW = ("String", "Bytes")
"""The types whose `[body]` is no JSON, for which the client gets no wire name."""


class ClientMethod(NamedTuple):
    name: str
    title: str
    params: list[str]
    result: str
    variable: str  # holds the result, and differs from every parameter
    path: str  # the handler's path, or its route: `GET /items/{id}`
    body: dict[str, str]  # the Python parameter for each field of the request
    returns: str  # the Soma type that the response is decoded as, or ""
    sources: dict[str, tuple[str, str]]  # the source and wire name of each field, where needed


class ClientClass(NamedTuple):
    """The client of one cell; the template renders a synchronous and an asynchronous class."""

    class_name: str
    cell: str
    methods: list[ClientMethod]


class RecordType(NamedTuple):
    name: str
    class_name: str
    fields: dict[str, str]

    @property
    def has_reserved_field(self) -> bool:
        """Whether a field's name is not allowed in the class syntax of `TypedDict`."""
        return any(
            keyword.iskeyword(field) or field.startswith("__") or not field.isidentifier()
            for field in self.fields
        )


def client_module(
    program: Program, routines: Routines, responses: ResponseAnalysis, runtime: str
) -> str:
    """Render `client.py`: `Client` for the served cell, and one for each other reachable cell."""
    types = _ClientTypes(program)
    records = list(types.records())
    builder = _ClientBuilder(types, routines, responses)
    clients = [builder.build(cell, at == 0) for at, cell in enumerate(reachable_cells(program))]
    aliases = [builder.class_name_of(client.cell) for client in clients[:1]]
    names = (*aliases, *(client.class_name for client in clients))
    classes = [f"{prefix}{name}" for name in names for prefix in ("", "Async")]
    if clients:
        types.modules.add("builtins")  # a handler may be named `property`
    return render(
        "client.py.j2",
        source=program.source.path.rsplit("/", 1)[-1],
        runtime=runtime,
        used=types.used,
        key_header=key_header(program),
        modules=sorted(types.modules),
        object_types=types.objects,
        field_types={
            name: {types.wire_name(name, field): type_text(field.type) for field in record.fields}
            for name, record in program.own_records.items()
        },
        exported=sorted(["ServiceError", *classes, *types.names.values()]),
        records=records,
        clients=clients,
        aliases=aliases,
        attributes=_cell_attributes(clients),
    )


def _cell_attributes(clients: list[ClientClass]) -> dict[str, ClientClass]:
    """Return the attribute of `Client` for each cell, as in `client.Tickets.save(1)`."""
    methods = (method.name for client in clients[:1] for method in client.methods)
    classes = (f"{prefix}{client.class_name}" for client in clients for prefix in ("", "Async"))
    namer = NameAllocator(("close", *keyword.kwlist, *methods, *classes))
    return {namer.fresh(client.cell): client for client in clients}


def reachable_cells(program: Program) -> list[n.Cell]:
    """Return the cells that are reachable over HTTP, with the served cell first.

    The served cell is the one with `on request`, which then handles all other paths, or else the
    first that has a handler. In a program with routes, only the cells that have one are reachable.
    """
    if routed := routed_cells(program):
        return list({cell.name: cell for cell in routed}.values())
    cells = cells_with_handlers(program)
    for cell in cells:
        if CATCH_ALL in handlers_of(cell):
            return [cell]
    hidden = {*handlers_of(cells[0]), cells[0].name} if cells else set()
    others = {cell.name: cell for cell in reversed(cells[1:]) if cell.name not in hidden}
    return [*cells[:1], *reversed(others.values())]


class _ClientBuilder:
    """Collects the methods of each cell's client."""

    def __init__(
        self, types: _ClientTypes, routines: Routines, responses: ResponseAnalysis
    ) -> None:
        self._types = types
        self._routines = routines
        self._responses = responses
        self._namer = NameAllocator((*_OWN_NAMES, *types.names.values()))

    def build(self, cell: n.Cell, served: bool) -> ClientClass:
        """Build a cell's client. Paths start with the cell's name unless it is `served`."""
        name = "Client" if served else self.class_name_of(cell.name)
        prefix = "" if served else f"{cell.name}/"
        names = NameAllocator(("close",))
        methods = []
        for handler in self._handlers(cell):
            wanted = "close_" if handler.name == "close" else attribute_name(handler.name)
            methods.append(self._method(handler, prefix, names.fresh(wanted)))
        return ClientClass(name, cell.name, methods)

    def class_name_of(self, cell: str) -> str:
        """Allocate the name that a cell's client has whichever cell is served."""
        return self._namer.fresh(f"{class_name((cell,))}Client")

    def _handlers(self, cell: n.Cell) -> Iterator[n.Handler]:
        """Yield the handlers that a client can call, excluding streams, pages and webhooks."""
        for name, handler in handlers_of(cell).items():
            is_callable = is_served(self._routines.program, handler) and name != CATCH_ALL
            if not is_callable or (name == SOCKET and not handler.routes):
                continue
            streams = _STREAM in self._responses.of(self._routines.of(handler.body))
            if not (streams or handler.page_role or names_of(handler, SIGNED)):
                yield handler

    def _method(self, handler: n.Handler, prefix: str, name: str) -> ClientMethod:
        handler = self._routines.program.given(handler)
        types, routine = self._types, self._routines.of(handler.body)
        value = self._responses.value(routine)
        other = any(made.startswith(("200", "default")) for made in self._responses.of(routine))
        if status_of(handler) == _NO_CONTENT and not other:
            result, returns = "None", ""
        else:
            result = types.value() if value is None or other else types.of(value)
            is_plain = result == "Value" or result.startswith("Literal[")
            returns = "" if value is None or is_plain else type_text(value)
        params, body = self._parameters(handler)
        title = f"{handler.name}({params_text(handler.params)})"
        route = route_of(handler)
        path = prefix + handler.name if route is None else f"{route.method} {route.path}"
        variable = NameAllocator(body.values()).fresh("result")
        return ClientMethod(
            name,
            title,
            ["self", *params],
            result,
            variable,
            path,
            body,
            returns,
            self._sources(handler),
        )

    def _sources(self, handler: n.Handler) -> dict[str, tuple[str, str]]:
        """Return where the arguments go, unless they can all be sent by their names."""
        program = self._routines.program
        sources = parameter_sources(program, handler)
        declared = {
            param.name: param.type
            for param in handler.params
            if param.name in sources and sources[param.name][0] not in (*OUTSIDE_BODY, FIELD, BODY)
        }
        large = [name for name, kind in declared.items() if not fits_query(program, kind)]
        if len(large) == 1 and EMBED not in handler.annotations:
            kind = declared[large[0]]
            if kind.name not in ("List", "Bytes") and not is_file(program, kind):
                is_open = wire_options(program).get(kind.name, NO_OPTIONS).ignores_unknown
                if is_open or len(declared) == 1:
                    for name in declared:
                        sources[name] = BODY if name in large else QUERY, sources[name][1]
        for param in handler.params:
            if declared_source(param) == BODY == sources[param.name][0] and param.type.name in _RAW:
                sources[param.name] = BODY, ""
        return {name: source for name, source in sources.items() if source != ("", name)}

    def _parameters(self, handler: n.Handler) -> tuple[list[str], dict[str, str]]:
        """Return the method's parameters, and the parameter name for each field of the request."""
        # Released clients renamed a parameter called `answer`, and callers use that keyword.
        namer = NameAllocator(("self", "answer"))
        names = [namer.fresh(python_name(param.name)) for param in handler.params]
        both = list(zip(names, handler.params, strict=True))
        sent = [form_record(self._routines.program, param.type) or param.type for _, param in both]
        listed = [f"{name}: {self._types.of(kind)}" for name, kind in zip(names, sent, strict=True)]
        for at in range(handler.least, len(listed)):
            listed[at] += f" = {self._types.default(handler.params[at])}"
        return listed, {param.name: name for name, param in both}


class _ClientTypes:
    """Maps declared types to Python annotations. A record type becomes a `TypedDict`."""

    def __init__(self, program: Program) -> None:
        namer = NameAllocator(_OWN_NAMES)
        self._records: Mapping[str, n.RecordFields] = program.own_records
        self.names = {name: namer.fresh(class_name((name,))) for name in program.own_records}
        self.used: set[str] = set()
        self.modules: set[str] = set()
        self._program = program
        self.objects = sorted(formatted_types(program))
        if has_decimals(program):
            self.objects.append("Decimal")
        self.objects.append("Bytes")

    def of(self, ref: n.TypeRef) -> str:
        """Return the annotation for a type, or `Value` for a type that is not enforced."""
        options = wire_options(self._program).get(ref.name, NO_OPTIONS)
        variants = None if options.tag or options.other else self._program.sums.get(ref.name)
        if ref.name in ("List", "Map"):
            inner = self.of(ref.args[-1]) if ref.args else self.value()
            found = f"list[{inner}]" if ref.name == "List" else f"dict[str, {inner}]"
        elif ref.name in self.objects and ref.name in _OBJECTS:
            module, name = _OBJECTS[ref.name]
            self.modules.add(module)
            found = f"_{module}.{name}"  # a field or method may be named `date` or `uuid`
        elif variants and all(one.shape == "unit" for one in variants.values()):
            self.used.add("Literal")
            found = f"Literal[{', '.join(literal(_wire(one)) for one in variants.values())}]"
        else:
            found = self.names.get(ref.name) or _PLAIN.get(ref.name) or self.value()
        return f"{found} | None" if ref.optional and found != "Value" else found

    def default(self, param: n.Param) -> str:
        """Return a parameter's default as an expression of the type that `of` gives."""
        value, name = param_default(param, self._program), param.type.name
        if isinstance(value, bytes):
            return repr(value)
        sent = json.loads(to_json(self._sent(value, param.type)))
        if value is None or name not in self.objects or name not in _OBJECTS:
            return repr(sent) if isinstance(sent, list | dict) else literal(sent)
        module, maker = _OBJECTS[name]
        if module == "datetime":
            maker += ".fromisoformat"
        return f"_{module}.{maker}({literal(sent)})"

    def _sent_variant(self, value: Variant, wire: Value, tag: str) -> Value:
        decl = self._program.sums[value.type_name][value.name]
        owner, types = f"{value.type_name}.{value.name}", dict(decl.fields)
        names = wire_options(self._program).get(owner, NO_OPTIONS).names
        fields = {
            names.get(name, name): self._sent(inner, types[name])
            for name, inner in (value.fields or {}).items()
        }
        items = list(map(self._sent, value.items or (), decl.types))
        if tag:  # the only item of a tagged variant is a record
            return {tag: wire, **(items[0] if items else fields)}
        if items:
            return {wire: items if items[1:] else items[0]}
        return {wire: fields} if fields else wire

    def _sent(self, value: Value, declared: n.TypeRef) -> Value:
        """Return a default with the wire names of its fields and variants."""
        item = declared.args[-1] if declared.args else n.TypeRef("Any")
        if isinstance(value, Variant) and value.type_name in self._program.sums:  # not markup
            wire = _wire(self._program.sums[value.type_name][value.name])
            tag = wire_options(self._program).get(value.type_name, NO_OPTIONS).tag
            return self._sent_variant(value, wire, tag)
        if isinstance(value, dict) and (record := self._records.get(declared.name)):
            return {
                self.wire_name(declared.name, field): self._sent(value[field.name], field.type)
                for field in record.fields
                if field.name in value
            }
        if isinstance(value, dict):
            return {key: self._sent(inner, item) for key, inner in value.items()}
        return [self._sent(inner, item) for inner in value] if isinstance(value, list) else value

    def wire_name(self, record: str, field: n.Param) -> str:
        """Return the key of a field in the client's dicts, which are those of the JSON."""
        names = wire_options(self._program).get(record, NO_OPTIONS).names
        return names.get(field.name, field.name)

    def value(self) -> str:
        """Return the annotation for an arbitrary value, and record that it must be imported."""
        self.used.add("Value")
        return "Value"

    def records(self) -> Iterator[RecordType]:
        for name, record in self._records.items():
            fields = {
                self.wire_name(name, field): self._field(field, record.partial)
                for field in record.fields
            }
            yield RecordType(name, self.names[name], fields)

    def _field(self, field: n.Param, partial: bool) -> str:
        kind = self.of(field.type)
        if not (partial or field.may_be_missing):
            return kind
        self.used.add("NotRequired")
        return f"NotRequired[{kind}]"


def _wire(variant: n.VariantDecl) -> str | int:
    return variant.name if variant.wire is None else variant.wire
