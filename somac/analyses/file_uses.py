"""Finds the expressions that read the content of streamed files (design/files.md)."""

from collections.abc import Iterator

from ..flow import texts
from ..flow.origins import OriginFinder, Role
from ..flow.term_graph import term_graph
from ..flow.terms import Except, Origin, Part, Step, Term
from ..flow.typed_paths import types_at
from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect, builtins_marked
from ..frontend.program import Program, per_program, tracked
from ..resolve.annotations.wire_options import holds_streamed_files, streams_files
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from ..typecheck.model import Type, has_untyped_part, inner_types
from ..typecheck.program_types import infer
from ..typecheck.rules.record_sizes import has_byte_size

CONTENT = "content"
EXTERNAL = Effect.NETWORK | Effect.SEND | Effect.PYTHON | Effect.WRITE_FILE | Effect.WORKER
"""After one of these, a handler may be unable to start over in order to fetch chunks."""

_SERIALIZERS = builtins_marked("serializes")


@per_program
def file_uses(program: Program) -> FileUses:
    return FileUses(program)


class FileUses:
    """The uses of files in a program. It has none unless it streams them."""

    def __init__(self, program: Program) -> None:
        self._program, self.analyses = program, program.analyses
        self._is_streaming = streams_files(program)
        self._effects = effects_of(program)
        self._resolution = self._effects.resolution

    def holds_file(self, node: n.Node) -> bool:
        """Return whether the type of an expression has a streamed `File`, at any depth."""
        return self._has_file(infer(self._program).of(node))

    def is_file(self, node: n.Node) -> bool:
        types = infer(self._program)
        return has_byte_size(types.declarations, types.of(node).present)

    def _has_file(self, static: Type) -> bool:
        if static.kind in ("Record", "Variant"):
            return static.name in self._types_with_files
        if static.kind == "Shape" and has_byte_size(infer(self._program).declarations, static):
            return True
        return not static.is_response and any(map(self._has_file, inner_types(static)))

    @property
    @per_program
    def _types_with_files(self) -> set[str]:
        names = (*self._program.records, *self._program.sums)
        return {name for name in names if holds_streamed_files(self._program, n.TypeRef(name))}

    def sent_files(self, body: Body, *, is_certain: bool = False) -> Iterator[n.Node]:
        """Yield the operations that encode whole files, and a route whose result does.

        `is_certain` omits a result that only may, which must not refute `bounded`.
        """
        handler = body.handler
        if handler and handler.routes and self._returns_file(body, is_certain):
            yield handler
        yield from self.encodings(body)

    def _returns_file(self, body: Body, is_certain: bool) -> bool:
        result = infer(self._program).result(body)
        if self._has_file(result):
            return True
        if result.is_response:
            is_untyped = any(map(has_untyped_part, result.parts))
        else:
            is_untyped = has_untyped_part(result)
        # A declared record drops all other fields, so a file in its source need not be sent.
        is_loose = result.kind == "Record" and self._may_hide_file(result)
        if not is_untyped and (is_certain or not is_loose):
            return False
        has_file_job = self._file_jobs == {True} if is_certain else True in self._file_jobs
        reported = {id(x.args[1]) for x in self._responses(body)}  # by `encodings`
        return any(
            has_file_job if mark.builtin == "job_status" else self.holds_file(mark.node)
            for mark, _ in self._in_result(body, is_certain)
            if id(mark.node) not in reported
        )

    def sent_contents(self, body: Body) -> Iterator[n.Node]:
        """Yield each `file.content` that may be in the result of a route."""
        if body.handler and body.handler.routes:
            nodes = (origin.mark.node for origin in self._in_result(body, is_certain=True))
            yield from filter(self._is_content, nodes)

    @property
    @per_program
    def _near_files(self) -> set[int]:
        """The ids of the roots of the bodies that may get a file."""
        graph = self._effects.graph
        return {id(body.root) for body in graph.reaching(filter(self._gets_file, graph.bodies))}

    @tracked
    def _gets_file(self, body: Body) -> bool:
        types = infer(self._program)
        return any(map(self.holds_file, self._resolution.nodes(body))) or any(
            use.effects & Effect.READ_JOBS or self._may_hide_file(types.of(use.node))
            for use in self._effects.own(body, Effect.READ_SLOT | Effect.READ_JOBS)
        )

    def _is_content(self, node: n.Node) -> bool:
        return isinstance(node, n.Field) and node.name == CONTENT and self.is_file(node.target)

    def _in_result(self, body: Body, is_certain: bool) -> list[Origin]:
        """Return the files, contents and statuses of jobs that a result's type may not show.

        Those of which only some fields are kept are not certain to be sent.
        """
        may_hide = self._may_hide_file(infer(self._program).result(body))
        if not (may_hide and id(body.root) in self._near_files):
            return []
        result = term_graph(self._program).function(body).result
        return [
            origin
            for (origin,) in self._finder.texts(result, texts.CONTENT, is_closed=False)
            if isinstance(origin, Origin)
            if not (is_certain and any(isinstance(step, str | Except) for step in origin.path))
        ]

    @property
    @per_program
    def _finder(self) -> OriginFinder:
        return OriginFinder(self._role, further_operands=self._response_body)

    def _role(self, origin: Origin) -> Role:
        mark, types = origin.mark, infer(self._program)
        if mark.slot or not isinstance(mark.node, n.Expr):
            return Role.PASSAGE
        if mark.builtin == "job_status":
            return Role.SOURCE if origin.overlaps(("result",)) else Role.CLEAN
        if self._is_content(mark.node):
            return Role.SOURCE if origin.path == texts.CONTENT else Role.CLEAN
        parts = list(types_at(types.declarations, types.of(mark.node), origin.path))
        role = Role.SOURCE if any(map(self._has_file, parts)) else Role.CLEAN
        return role | Role.PASSAGE if any(map(self._may_hide_file, parts)) else role

    def _response_body(self, origin: Origin) -> list[Term]:
        mark = origin.mark
        if mark.builtin != "response" or not isinstance(mark.node, n.Call):
            return []
        graph = term_graph(self._program)
        return [Part(graph.term(mark.body, arg), Step.CONTENT) for arg in mark.node.args[1:2]]

    def _may_hide_file(self, static: Type) -> bool:
        """Return whether a value of a type can hold a file, or its content, without saying so."""
        if static.kind == "Record" and (record := self._program.records.get(static.name)):
            return any(_is_opaque(field.type) for field in record.fields)
        is_opaque = static.kind == "Bytes" or has_untyped_part(static)
        return is_opaque or any(map(self._may_hide_file, inner_types(static)))

    @property
    @per_program
    def _file_jobs(self) -> set[bool]:
        """For each job, whether it returns a file, which `job_status` then has as its `result`."""
        jobs = (
            self._resolution.handler(body.cell, node.name)
            for body in self._effects.graph.bodies
            for node in self._resolution.nodes(body)
            if isinstance(node, n.Later)
        )
        return {self._is_file_job(job) for job in jobs if job}

    def _is_file_job(self, job: Body) -> bool:
        result = infer(self._program).result(job)
        if self._has_file(result):
            return True
        origins = self._in_result(job, is_certain=True) if has_untyped_part(result) else []
        return any(self.holds_file(origin.mark.node) for origin in origins)

    def _responses(self, body: Body) -> list[n.Call]:
        calls = (node for node in self._resolution.nodes(body) if isinstance(node, n.Call))
        return [call for call in calls if call.args[1:] and self.is_builtin(body, call, "response")]

    def _drops_files(self, body: Body, node: n.Node) -> bool:
        """Return whether a response is reduced to the `T` of a `Response<T>` that has no file."""
        types = infer(self._program)
        is_typed = self.is_builtin(body, node, "response") and types.of(node).parts
        if not (is_typed and body.handler and body.handler.response):
            return False
        declared = types.result(body).parts
        return bool(declared) and not any(
            has_untyped_part(x) or self._has_file(x) for x in declared
        )

    def encodings(self, body: Body) -> Iterator[n.Node]:
        """Yield the operations that turn whole files into JSON or CSV."""
        if id(body.root) not in self._near_files:
            return
        for node in self._resolution.nodes(body):
            if not isinstance(node, n.Call | n.Emit) or self._drops_files(body, node):
                continue
            encodes = isinstance(node, n.Emit) or self.is_builtin(body, node, *_SERIALIZERS)
            if encodes and any(map(self.holds_file, node.args)):
                yield node
            elif self.is_builtin(body, node, "http_request") and len(node.args) == 3:
                options = infer(self._program).of(node.args[2]).fields or {}
                if "json" in options and self._has_file(options["json"]):
                    yield node

    def is_builtin(self, body: Body, node: n.Node, *names: str) -> bool:
        is_named = isinstance(node, n.Call) and node.name in names
        return is_named and bool(self._resolution.builtin(body, node))

    def may_be_content(self, body: Body, node: n.Node) -> bool:
        """Return whether an expression is `x.content` or `x[key]` of a record, and may be Bytes."""
        if not isinstance(node, (n.Field, n.Method)) or self._resolution.slot(body, node.target):
            return False
        is_lookup = isinstance(node, n.Method) and node.name in (n.INDEX, "get")
        is_content = isinstance(node, n.Field) and node.name == CONTENT
        declared = infer(self._program).of(node)
        return (is_content or is_lookup) and (declared.dynamic or declared.kind == "Bytes")

    def partial_read(self, body: Body, node: n.Node) -> tuple[str, tuple[n.Expr, ...]] | None:
        """Return the builtin and arguments of a `len`, `sha256` or `slice` of a `content`."""
        if not (isinstance(node, n.Call) and self.is_builtin(body, node, "len", "sha256", "slice")):
            return None
        is_valid = len(node.args) in (2, 3) if node.name == "slice" else bool(node.args)
        is_content = is_valid and self.may_be_content(body, node.args[0])
        return (node.name, node.args) if is_content else None

    def whole_reads(self, body: Body) -> list[n.Field | n.Method]:
        """Return each `x.content` that may load a whole file."""
        nodes = self._resolution.nodes(body)
        partial = {id(read[1][0]) for node in nodes if (read := self.partial_read(body, node))}
        members = (node for node in nodes if isinstance(node, n.Field | n.Method))
        return [x for x in members if id(x) not in partial and self._names_content(body, x)]

    def _names_content(self, body: Body, node: n.Node) -> bool:
        is_named = not isinstance(node, n.Method) or self.is_file(node.target)
        return is_named and self.may_be_content(body, node)

    @property
    @per_program
    def waiting_reads(self) -> set[int]:
        """The ids of the reads that wait for their chunks, instead of restarting their handler.

        A restart would repeat an external call, or all earlier ranges of a loop.
        """
        if not self._is_streaming:
            return set()
        graph = self._effects.graph
        entries = [body for body in graph.bodies if body.is_entry]
        reads: list[n.Node] = []
        for body in graph.reachable(x for x in entries if self._effects.summary(x) & EXTERNAL):
            if body.is_entry:
                reads += self.whole_reads(body)
        for body in entries:
            for node in self._resolution.nodes(body):
                read = self.partial_read(body, node)
                if read and read[0] == "slice" and self._names_content(body, read[1][0]):
                    reads.append(node)
        return set(map(id, reads))


def _is_opaque(declared: n.TypeRef) -> bool:
    if declared.args:
        return any(map(_is_opaque, declared.args))
    return declared.name in ("Bytes", "Any", "List", "Map")
