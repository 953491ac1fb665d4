"""Collects the doc comments that the OpenAPI document shows."""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.program import Program, handlers_of
from ...frontend.syntax.comments import comment_above
from ...resolve.web.served_handlers import is_served

_SENTENCE_END = re.compile(r"\.\s+(?![a-z])|\.$|\n\s*\n")


def api_comments(program: Program) -> dict[str, str]:
    """Return the `///` comments by `Cell`, `Cell.handler`, `Type` and `Type.field`.

    The first sentence of a handler's `///` comment is also under `Cell.handler summary`.
    """
    comments = {}
    for name, node in _declarations(program):
        source, start = node.span.source, node.span.start
        if source.text[source.text.rfind("\n", 0, start) + 1 : start].strip():
            continue  # the comment belongs to what begins the line
        text = comment_above(source, start, "///")
        if text and isinstance(node, n.Handler):
            comments[f"{name} summary"] = " ".join(_SENTENCE_END.split(text)[0].split())
        if text:
            comments[name] = text.replace("  \n", "\n")
    return comments


def _declarations(program: Program) -> Iterator[tuple[str, n.Node]]:
    for cell in program.cells:
        yield cell.name, cell
        for name, handler in handlers_of(cell).items():
            if is_served(program, handler):
                yield f"{cell.name}.{name}", handler
    for name, record in program.own_records.items():
        yield from ((f"{name}.{field.name}", field) for field in record.fields)
