"""The typed client of a package: a method for each handler that can be called over HTTP."""

from __future__ import annotations

import keyword
from collections.abc import Iterator, Mapping, Sequence

from somart.validation.handler_signature import CATCH_ALL

from ..frontend import nodes as n
from ..frontend.printer import params_text, type_text
from ..frontend.program import Program, handlers_of
from ..resolve.access_control import SIGNED, names_of
from .code_writer import CodeLine, CodeWriter
from .literals import docstring, string
from .name_mangling import NameAllocator, attribute_name, class_name, python_name
from .parameters import default_text
from .response_types import ResponseAnalysis
from .routines import Routines

_PLAIN = {
    "Int": "int",
    "BigInt": "int",
    "Float": "float",
    "String": "str",
    "Bool": "bool",
    "Bytes": "bytes",
}
_OWN_NAMES = (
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
_HOOKS = ("init", "start")


def client_lines(
    program: Program, routines: Routines, answers: ResponseAnalysis, runtime: str
) -> list[CodeLine]:
    """The module `typed_client.py`: `Client` for the cell that is served, and one client for each
    other cell that can be reached below its name."""
    types, body = _ClientTypeWriter(program), CodeWriter()
    types.write(body)
    writer = _ClientWriter(body, types, routines, answers)
    cells = reachable_cells(program)
    for at, cell in enumerate(cells):
        writer.write(cell, f"{cell.name}/" if at else "")
    out = CodeWriter()
    out.add(docstring(f"Calls the handlers of {program.source.path.rsplit('/', 1)[-1]} over HTTP."))
    out.blank()
    _imports(out, types, writer.classes, runtime)
    return [*out.lines, *body.lines]


def _imports(
    out: CodeWriter, types: _ClientTypeWriter, classes: Sequence[str], runtime: str
) -> None:
    out.add("from __future__ import annotations")
    out.blank()
    if types.names:
        needed = sorted(types.used & {"NotRequired", "TypedDict"})
        out.add(f"from typing import {', '.join(needed)}")
        out.blank()
    bases = ["BaseAsyncClient", "BaseClient"] if classes else []
    ours = [*bases, "ServiceError", *(types.used & {"Value"})]
    out.add(f"from {runtime}.client import {', '.join(ours)}")
    out.blank()
    exported = sorted(["ServiceError", *classes, *types.names.values()])
    out.add(f"__all__ = [{', '.join(map(string, exported))}]")


def reachable_cells(program: Program) -> list[n.Cell]:
    """The cells that HTTP reaches, the served one first: that with `on request`, which then answers
    all other paths, else the first with any handler."""
    cells = [cell for cell in program.live if handlers_of(cell)]
    for cell in cells:
        if CATCH_ALL in handlers_of(cell):
            return [cell]
    hidden = {*handlers_of(cells[0]), cells[0].name} if cells else set()
    others = {cell.name: cell for cell in reversed(cells[1:]) if cell.name not in hidden}
    return [*cells[:1], *reversed(others.values())]


class _ClientWriter:
    """Writes two classes for a cell: one for ordinary code, one for asyncio and trio."""

    def __init__(
        self,
        out: CodeWriter,
        types: _ClientTypeWriter,
        routines: Routines,
        answers: ResponseAnalysis,
    ) -> None:
        self._out = out
        self._types = types
        self._routines = routines
        self._answers = answers
        self._namer = NameAllocator((*_OWN_NAMES, *types.names.values()))
        self.classes: list[str] = []

    def write(self, cell: n.Cell, below: str) -> None:
        """`below` is what stands before the names of the handlers in their paths."""
        name = self._namer.fresh(f"{class_name((cell.name,))}Client") if below else "Client"
        about = f"Cell {cell.name} of the service; without a URL that on port 8080 here."
        self._class(cell, below, name, about, False)
        self._class(cell, below, f"Async{name}", f"`{name}` for asyncio and trio.", True)

    def _class(self, cell: n.Cell, below: str, name: str, about: str, waits: bool) -> None:
        self.classes.append(name)
        self._out.blank()
        self._out.add("")
        with self._out.suite(f"class {name}({'BaseAsyncClient' if waits else 'BaseClient'}):"):
            self._out.add(docstring(about))
            names = NameAllocator(("close",))
            for handler in self._methods(cell, not below):
                known = "close_" if handler.name == "close" else attribute_name(handler.name)
                self._method(handler, below, names.fresh(known), waits)

    def _methods(self, cell: n.Cell, served: bool) -> Iterator[n.Handler]:
        """The handlers that a call can reach and that answer once: no streams, and no messages
        that only their sender can sign."""
        handlers = handlers_of(cell)
        hooks = [name for name in _HOOKS if name in handlers and not handlers[name].params]
        hidden = {CATCH_ALL, *(hooks[:1] if served else ())}
        for name, handler in handlers.items():
            streams = _STREAM in self._answers.of(self._routines.of(handler.body))
            inner = name.startswith("_") or id(handler.body) in self._routines.inner
            if not (inner or name in hidden or streams or names_of(handler, SIGNED)):
                yield handler

    def _method(self, handler: n.Handler, below: str, method: str, waits: bool) -> None:
        handler = self._routines.program.given(handler)
        types, routine = self._types, self._routines.of(handler.body)
        value = self._answers.value(routine)
        other = any(made.startswith(("200", "default")) for made in self._answers.of(routine))
        result = types.value() if value is None or other else types.of(value)
        returns = "" if value is None or result == "Value" else type_text(value)
        params, given = self._parameters(handler)
        listed = ", ".join(["self", *params])
        call = f"({string(below + handler.name)}, {{{', '.join(given)}}}, {string(returns)})"
        self._out.blank()
        with self._out.suite(f"{'async def' if waits else 'def'} {method}({listed}) -> {result}:"):
            self._out.add(docstring(f"on {handler.name}({params_text(handler.params)})"))
            ask = "await self._ask_async" if waits else "self._ask"
            self._out.add(f"answer: {result} = {ask}{call}")
            self._out.add("return answer")

    def _parameters(self, handler: n.Handler) -> tuple[list[str], list[str]]:
        """Those of the method, and what it sends: each value under its name."""
        namer = NameAllocator(("self", "answer"))
        names = [namer.fresh(python_name(param.name)) for param in handler.params]
        both = list(zip(names, handler.params, strict=True))
        listed = [f"{name}: {self._types.of(param.type)}" for name, param in both]
        for at in range(handler.least, len(listed)):
            listed[at] += f" = {default_text(handler.params[at])}"
        return listed, [f"{string(param.name)}: {name}" for name, param in both]


class _ClientTypeWriter:
    """Declared types as Python has them; a record type is a `TypedDict`."""

    def __init__(self, program: Program) -> None:
        namer = NameAllocator(_OWN_NAMES)
        self._records: Mapping[str, n.RecordFields] = program.records
        self.names = {name: namer.fresh(class_name((name,))) for name in program.records}
        self.used = {"TypedDict"}

    def of(self, ref: n.TypeRef) -> str:
        """The annotation; `Value` for what is documentation."""
        if ref.name in ("List", "Map"):
            inner = self.of(ref.args[-1]) if ref.args else self.value()
            found = f"list[{inner}]" if ref.name == "List" else f"dict[str, {inner}]"
        else:
            found = self.names.get(ref.name) or _PLAIN.get(ref.name) or self.value()
        return f"{found} | None" if ref.optional and found != "Value" else found

    def value(self) -> str:
        """The annotation of what may be anything."""
        self.used.add("Value")
        return "Value"

    def write(self, out: CodeWriter) -> None:
        """A class for each record type; those with fields that Python reserves are made by call."""
        for name, record in self._records.items():
            fields = {field.name: self._field(field) for field in record.fields}
            out.blank()
            out.add("")
            if any(keyword.iskeyword(field) or field.startswith("__") for field in fields):
                listed = ", ".join(f"{string(f)}: {string(kind)}" for f, kind in fields.items())
                made = f"TypedDict({string(self.names[name])}, {{{listed}}})"
                out.add(f"{self.names[name]} = {made}")
                continue
            with out.suite(f"class {self.names[name]}(TypedDict):"):
                out.add(docstring(f"cell type {name}"))
                out.blank()
                for field, kind in fields.items():
                    out.add(f"{field}: {kind}")

    def _field(self, field: n.Param) -> str:
        kind = self.of(field.type)
        if not field.type.optional:
            return kind
        self.used.add("NotRequired")
        return f"NotRequired[{kind}]"
