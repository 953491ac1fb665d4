"""Prints the handlers that a page is lowered to, as source that can replace the page."""

from dataclasses import replace

from ..formatter import format_text
from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.expansion.form_records import FORM, FORM_ROUTE, NEW_FORM, form_record
from ..frontend.expansion.wire_notes import CURRENCY
from ..frontend.program import Program, bare_name, sections
from ..frontend.source import Source, Span
from ..frontend.syntax.printer import ExpressionPrinter, param_text, signature_text

_BRACE = Span(Source("", "{"), 0, 1)
"""A position at which a record literal is printed in braces."""


def page_code(program: Program, path: str, line: int) -> str:
    """Return the code of the page at a line of a file, or "" if there is none."""
    for cell in program.live:
        for page in sections(cell, n.Handler):
            if page.page_role == n.PAGE and page.span.is_at(path, line):
                return _code_of(program, page)
    return ""


def _code_of(program: Program, page: n.Handler) -> str:
    def is_within(node: n.Node) -> bool:
        is_in_file = node.span.source is page.span.source
        return is_in_file and page.span.start <= node.span.start < page.span.end

    generated = [(c, x) for c in program.live for x in sections(c, n.Handler) if x.page_role]
    own = [handler for _, handler in generated if is_within(handler)]
    nodes = [*walk(handler) for handler in own]
    called = {bare_name(node.name) for node in nodes if isinstance(node, n.Call)}
    forms = (form_record(program, node) for node in nodes if isinstance(node, n.TypeRef))
    inputs = {record.name for record in forms if record}
    texts = [
        f"cell type {cell.name} {{ {', '.join(_field_texts(program, cell))} }}"
        for cell in program.cells
        if cell.name in inputs and is_within(cell)
    ]
    by_cell: dict[str, list[str]] = {}
    for cell, handler in generated:
        if is_within(handler) or handler.name in called:
            by_cell.setdefault(cell.name, []).append(_handler_text(program, cell, handler))
    texts += (f"cell {name} {{\n" + "\n\n".join(code) + "\n}" for name, code in by_cell.items())
    text = "\n\n".join(texts)
    return format_text(text).text or text


def _field_texts(program: Program, record: n.Cell) -> list[str]:
    fields = program.records[record.name].fields
    return [param_text(rewrite(field, lambda node: _as_written(program, node))) for field in fields]


def _handler_text(program: Program, cell: n.Cell, handler: n.Handler) -> str:
    handler = rewrite(handler, lambda node: _as_written(program, node))
    prefix = dict(cell.options).get("prefix", "")
    notes = [f'{route.method} "{route.path.removeprefix(prefix)}"' for route in handler.routes]
    notes += (x for x in handler.annotations if '"' not in x.partition("(")[0] and x != FORM_ROUTE)
    listed = f" [{', '.join(notes)}]" if notes else ""
    return f"on {signature_text(handler)}{listed} {ExpressionPrinter(0).block(handler.body)}"


def _as_written(program: Program, node: n.Node) -> n.Node:
    """Undo what loading does to types, to `new_form` and to the braces of a record."""
    match node:
        case n.TypeRef() if record := form_record(program, node):
            return replace(node, name=FORM, args=(record,))
        case n.TypeRef(notes=(_, *_) as notes):
            words = (_as_property(word, arg) for word, arg in notes)
            return replace(node, constraints=(*node.constraints, *words), notes=())
        case n.Call(name, (values, n.Str(type=n.TypeRef(args=(record,))), *rest)):
            if name == NEW_FORM:
                return replace(node, args=(n.Name(record.name), values, *rest))
        case n.MapLit() if not node.sugar:
            return replace(node, span=_BRACE)
    return node


def _as_property(word: str, argument: str) -> n.Property:
    if word == CURRENCY and argument.startswith("."):
        return n.Property(f"{word}({argument[1:]})", ())  # the name of a field has no quotes
    return n.Property(word, (n.Str(argument),) if argument else ())
