"""Lowers the reads of `content` in a program whose files may be stored in chunks.

file.content            →       std.file_content(file["content"])
len(file.content)       →       std.file_size(file["content"])
sha256(file.content)    →       std.file_sha256(file["content"])
slice(file.content, 4)  →       await std.file_slice_async(file["content"], 4)
"""

from ...analyses.file_uses import CONTENT, file_uses
from ...frontend import nodes as n
from ...resolve.annotations.wire_options import streams_files
from ..python.py_expr import PyExpr, argument_list, async_suffix
from .members import field, method
from .state import Lowering

_PARTIAL_READS = {"len": "file_size", "sha256": "file_sha256", "slice": "file_slice"}


def file_read(lowering: Lowering, node: n.Expr) -> PyExpr | None:
    """Lower an expression that may read a streamed file, or return None for any other."""
    program, body = lowering.routines.program, lowering.routine.source
    if not streams_files(program):
        return None
    uses = file_uses(program)
    waits = id(node) in uses.waiting_reads and not lowering.key_methods.is_lowering
    if uses.may_be_content(body, node):
        return _call(lowering, "file_content", waits, node)
    if (read := uses.partial_read(body, node)) is not None:
        return _call(lowering, _PARTIAL_READS[read[0]], waits, *read[1])
    return None


def pattern_field(lowering: Lowering, name: str, stored: str) -> str:
    """Return the code for the value that a pattern binds to a field, given that of the field."""
    if name == CONTENT and streams_files(lowering.routines.program):
        return f"{lowering.use('std')}.file_content({stored})"
    return stored


def _call(
    lowering: Lowering, helper: str, waits: bool, content: n.Expr, *options: n.Expr
) -> PyExpr:
    assert isinstance(content, n.Field | n.Method)
    stored = field(lowering, content) if isinstance(content, n.Field) else method(lowering, content)
    # As one of the operands, it is evaluated before an option that needs statements.
    lowering.substitutes[id(content)] = stored
    operands = lowering.operands([content, *options]) if options else [stored]
    del lowering.substitutes[id(content)]
    text = f"{lowering.use('std')}.{helper}{async_suffix(waits)}({argument_list(operands)})"
    return lowering.awaited(text, waits)._replace(static="Value")
