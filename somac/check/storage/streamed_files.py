"""The uses of a streamed `File` that load it, fail, or depend on the backend."""

from collections.abc import Iterator

from somart.core.base import limits

from ...analyses.file_uses import CONTENT, EXTERNAL, file_uses
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect, builtins_marked
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.routes import max_body_of, routed_handlers
from ...resolve.annotations.scale_settings import (
    consistency_of,
    is_shared,
    is_shared_slot,
    scale_of,
)
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.annotations.wire_options import holds_streamed_files, streams_files
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.python_modules import FILE_STREAMS
from ..context import CheckContext, diagnose, findings_in

_LOADED = f"{limits.FILE_LOADED_BYTES >> 20} MiB"
_PRINTING = builtins_marked("prints")
_SORTS = builtins_marked("sorts")


def check_streamed_files(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each restriction that a streamed file can meet."""
    program = context.program
    if not streams_files(program):
        return
    uploads = [
        handler
        for _, handler in routed_handlers(program)
        if any(holds_streamed_files(program, param.type) for param in handler.params)
    ]
    yield from _replicated_uploads(context, uploads)
    checks = [_sent_files, _copied_files, _printed_files, _late_reads]
    if any(map(_accepts_large_files, uploads)):
        checks.append(_large_reads)
    yield from findings_in(context, *checks, in_tests=False)


def _sent_files(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node in file_uses(context.program).sent_files(body):
        subject = f"the result of '{body.name}'" if node is body.handler else "this"
        yield diagnose(
            "W420",
            f"{subject} loads whole files and encodes them in Base64, and fails above {_LOADED}",
            node,
            "replace each `File` by `file_info(file)`, of type `FileInfo`, as in"
            " `{ ...row, file: file_info(row.file) }`, and serve the content with `send_file`",
        )


def _copied_files(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    program, uses = context.program, file_uses(context.program)
    for operation in context.effects.own(body, Effect.WRITE_SLOT | Effect.ENQUEUE):
        node = operation.node
        if operation.slot is not None and operation.args and operation.name != "delete":
            cell, slot = operation.slot
            is_declared = holds_streamed_files(program, slot.type)
            has_file = is_declared or uses.holds_file(operation.args[-1])
            holder, reason = f"slot '{slot.name}'", _slot_obstacle(context, cell, slot)
        elif isinstance(node, n.Later):
            has_file = any(map(uses.holds_file, node.args))
            holder = "this job"
            reason = _placement_obstacle(body.cell, is_shared(program, body.cell))
        else:
            continue
        if has_file and reason:
            yield diagnose(
                "W421",
                f"{holder} {reason} it stores a copy of each whole file, and none above {_LOADED}",
                node,
                "keep the file in a persistent Map slot with strong consistency, and its key here",
            )


def _slot_obstacle(context: CheckContext, cell: n.Cell, slot: n.Slot) -> str:
    """Return why a slot cannot refer to chunks, or ""."""
    if slot.type.name == "List":
        return "is a List, so"
    if slot_annotations(context.program, slot).versioned:
        return "is `versioned`, so"
    return _placement_obstacle(cell, is_shared_slot(context.program, cell, slot))


def _placement_obstacle(cell: n.Cell, is_in_database: bool) -> str:
    if not is_in_database:
        return "is local to a node, so on PostgreSQL or a cluster"
    level = consistency_of(cell)
    return "" if level in (None, "strong") else f"is `{level}`, so without PostgreSQL"


def _printed_files(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    uses = file_uses(context.program)
    for node in context.resolution.nodes(body):
        if any(map(uses.holds_file, _printed_operands(context, body, node))):
            message = "this fails for a streamed file, whose content is not in memory"
            yield diagnose("W422", message, node, "use `file_info(file)` or `sha256(file.content)`")


def _printed_operands(context: CheckContext, body: Body, node: n.Node) -> list[n.Node]:
    """Return the operands that an expression prints or orders, with the content of their files."""
    if isinstance(node, n.Str):
        parts = context.resolution.scopes(body).parts(node)
        return [part.expr for part in parts if not isinstance(part, str) and part.expr]
    if not isinstance(node, n.Call) or node.span in context.program.generated_spans:
        return []
    uses = file_uses(context.program)
    if uses.is_builtin(body, node, *_PRINTING):
        return list(node.args)
    if node.args and uses.is_builtin(body, node, "distinct", "group_by", *_SORTS):
        rows, *keys = node.args
        is_of_files = context.types.of(rows).element.name == "File"
        return [rows] if not keys or (is_of_files and CONTENT in map(literal_string, keys)) else []
    return []


def _implicit_reads(context: CheckContext, body: Body) -> Iterator[tuple[n.Node, n.Node]]:
    """Yield the nodes that load a file without `.content`, each with that file."""
    uses = file_uses(context.program)
    readers = ("from_csv", "csv_report")
    for node in context.resolution.nodes(body):
        if isinstance(node, n.Call) and node.args and uses.holds_file(node.args[0]):
            is_selected = CONTENT in map(literal_string, node.args[1:])
            names = (*readers, "select") if is_selected else readers
            if uses.is_builtin(body, node, *names):
                yield node, node.args[0]
        elif isinstance(node, n.Call) and node.args and uses.is_builtin(body, node, *readers):
            if _may_be_download(context, body, node.args[0]):
                yield node, node.args[0]
        elif isinstance(node, n.Match) and uses.holds_file(node.subject):
            patterns = (part for part in walk(node) if isinstance(part, n.MapPattern))
            if any(CONTENT in dict(pattern.fields) for pattern in patterns):
                yield node, node.subject


def _may_be_download(context: CheckContext, body: Body, value: n.Node) -> bool:
    """Return whether a value may be the `body` of a response with `as_file`, which has no type."""
    is_content = isinstance(value, n.Field) and value.name == CONTENT
    if is_content or not context.types.of(value).dynamic:
        return False
    return "as_file" in map(literal_string, context.resolution.nodes(body))


def _late_reads(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node, _ in _implicit_reads(context, body):
        if _follows_external_call(context, body, node, set()):
            message = "on PostgreSQL, this cannot fetch a streamed file after an external call"
            yield diagnose("W423", message, node, "use `file.content` here, not the whole `File`")


def _follows_external_call(context: CheckContext, body: Body, node: n.Node, seen: set[int]) -> bool:
    if id(node) in seen:
        return False
    seen.add(id(node))
    effects, nodes = context.effects, context.resolution.nodes(body)
    loops = (loop.span for loop in nodes if isinstance(loop, n.For | n.While | n.Lambda))
    end = max([node.span.end, *(loop.end for loop in loops if loop.start <= node.span.start)])
    earlier = (other for other in nodes if other.span.end <= end and other is not node)
    if any(operation.effects & EXTERNAL for operation in effects.within(body, earlier)):
        return True
    calls = (edge for edge in effects.graph.callers(body) if not edge.caller.is_test)
    return any(_follows_external_call(context, edge.caller, edge.node, seen) for edge in calls)


def _accepts_large_files(handler: n.Handler) -> bool:
    return (max_body_of(handler) or 0) > limits.FILE_LOADED_BYTES


def _large_reads(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    uses, handler = file_uses(context.program), body.handler
    if handler is not None and context.effects.own(body, Effect.PYTHON):
        takes_file = any(holds_streamed_files(context.program, x.type) for x in handler.params)
        if takes_file and FILE_STREAMS not in handler.annotations:
            message = f"the `content` of a file is bytes in Python, but a stream above {_LOADED}"
            fix = f"add `{FILE_STREAMS}` to the annotations, so that it is always a stream"
            yield diagnose("W424", message, handler, fix)
    if _compares_size(context, body):
        return
    reads = [(node, node.target) for node in uses.whole_reads(body) if uses.is_file(node.target)]
    for node, file in (*reads, *_implicit_reads(context, body)):
        if not _is_small_upload(body, file):
            message = f"this loads a whole file, which fails above {_LOADED}; a route accepts more"
            fix = "test `file.size` first, or read a part with `slice(file.content, start, end)`"
            yield diagnose("W424", message, node, fix)


def _compares_size(context: CheckContext, body: Body) -> bool:
    uses = file_uses(context.program)
    for node in context.resolution.nodes(body):
        if isinstance(node, n.Binary) and node.op in ("<", "<=", ">", ">="):
            for side in (node.left, node.right):
                is_size = (
                    isinstance(side, n.Field) and side.name == "size" and uses.is_file(side.target)
                )
                if is_size or uses.partial_read(body, side):
                    return True
    return False


def _is_small_upload(body: Body, file: n.Node) -> bool:
    while isinstance(file, n.Field):
        file = file.target
    handler = body.handler
    is_parameter = isinstance(file, n.Name) and file.name in body.params
    return bool(is_parameter and handler and handler.routes and not _accepts_large_files(handler))


def _replicated_uploads(context: CheckContext, uploads: list[n.Handler]) -> Iterator[Diagnostic]:
    strong = (scale_of(cell) for cell in context.program.live if consistency_of(cell) == "strong")
    if not any(scale and scale.get("replicas", 1) != 1 for scale in strong):
        return
    most = limits.FILE_REPLICATED_BYTES
    for handler in uploads:
        if (max_body_of(handler) or 0) > most:
            message = f"without PostgreSQL, a cluster rejects files above {most >> 20} MiB"
            fix = f'write `max_body("{most >> 20}MiB")`, or run the program only with `--database`'
            yield diagnose("W425", message, handler, fix)
