"""Builds the nodes that pages need beyond those of `workflows/syntax.py`."""

from collections.abc import Callable, Collection, Iterable, Sequence
from copy import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.base.spelling import nearest
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.expansion.form_records import BUILT_IN_FORM, NEW_FORM
from ..frontend.source import NOWHERE, Span
from ..frontend.syntax.printer import expr_text, is_name, quoted
from ..frontend.syntax.shorthands import type_value
from ..workflows import syntax as s

VIEW = "_view"
"""The variable with the `PageView` of the request."""


class InvalidPage(Exception):
    """The arguments are a message, the node that it is about, and a fix."""


def page_error(message: str, node: n.Node, fix: str) -> Diagnostic:
    """Return the diagnostic for the arguments of an `InvalidPage`."""
    is_large = isinstance(node, n.Page | n.Lookup | n.If | n.Table | n.Chart)
    span = keyword_span(node) if is_large else node.span
    return Diagnostic("E630", Severity.ERROR, message, span, fix=fix)


def unknown_field(
    record: n.TypeRef, name: str, known: Collection[str], node: n.Node
) -> InvalidPage:
    near = nearest(name, known)
    fix = f"write `{near}`" if near else f"its fields are {', '.join(known)}"
    return InvalidPage(f"{record.name} has no field '{name}'", node, fix)


def keyword_span(node: n.Node) -> Span:
    """Return the first word of a construct, which is the position of the code made for it."""
    span = node.span
    return Span(span.source, span.start, span.start + len(span.text.split(maxsplit=1)[0]))


def placed[N: n.Node](root: N, span: Span) -> N:
    """Return a copy of a tree in which new nodes have `span`, and the others keep their own."""
    return rewrite(root, lambda x: replace(x, span=span if x.span is NOWHERE else x.span))


def placed_lines(lines: Iterable[n.Stmt], construct: n.Node) -> s.Lines:
    return [placed(line, keyword_span(construct)) for line in lines]


def names_in(nodes: Iterable[n.Node]) -> set[str]:
    """Return the names that some code uses or assigns."""
    inner = (*walk(root) for root in nodes)
    return {node.name for node in inner if isinstance(node, (n.Name, n.Call, n.Assign))}


def items(values: Iterable[s.Operand]) -> n.ListLit:
    return n.ListLit(tuple(map(s.expr, values)))


def texts(values: Iterable[str]) -> n.ListLit:
    return items(map(s.text, values))


def interpolated(parts: Sequence[str | n.Expr]) -> n.Str:
    """Return a string literal of texts and of expressions, which become interpolations."""
    pieces = [x if isinstance(x, str) else n.Hole(expr_text(x), x) for x in parts if x != ""]
    written = "".join(x if isinstance(x, str) else f"{{{x.text}}}" for x in pieces)
    return n.Str(written, tuple(pieces))


def pipe(value: s.Operand, name: str, *args: s.Operand) -> n.Call:
    return replace(builtin(name, value, *args), piped=True)


def builtin(name: str, *args: s.Operand) -> n.Call:
    """Return a call of a builtin, even if a handler or a variable has its name."""
    return replace(s.call(name, *args), is_builtin=True)


def choice(condition: s.Operand, then: s.Operand, otherwise: s.Operand) -> n.If:
    chosen = replace(s.when(condition, [s.do(then)], [s.do(otherwise)]), is_operand=True)
    return replace(chosen, otherwise=otherwise) if isinstance(otherwise, n.If) else chosen


def is_any_of(value: s.Operand, allowed: Iterable[str]) -> n.Call:
    return s.call("contains", texts(allowed), value)


def displayed(value: n.Expr) -> n.Call:
    return builtin("display_cell", value, VIEW)


def form_of(record: n.TypeRef) -> n.TypeRef:
    return n.TypeRef(BUILT_IN_FORM, (s.optional(s.plain(record), False),))


def new_form(record: n.TypeRef, values: n.Expr) -> n.Call:
    """Return `new_form(T, values, zone)`, with its arguments as loading orders them."""
    return s.call(NEW_FORM, values, type_value(form_of(record)), s.field(VIEW, "zone"))


def noted(declared: n.TypeRef, word: str, *args: n.Literal) -> n.TypeRef:
    """Return a type with one more word in its brackets, such as `max_length(100)`."""
    return replace(declared, constraints=(*declared.constraints, n.Property(word, args)))


def without_notes(declared: n.TypeRef, words: Iterable[str]) -> n.TypeRef:
    kept = (note for note in declared.constraints if note.name not in words)
    return replace(declared, constraints=tuple(kept))


def record_type(name: str, fields: Iterable[n.Param], span: Span) -> n.Cell:
    declared = n.Cell("type", name, (n.RecordFields(tuple(fields)),), name_span=span)
    return placed(declared, span)


def annotated(handler: n.Handler, notes: Iterable[n.Annotation]) -> n.Handler:
    """Return a handler with further annotations."""

    def written(note: n.Annotation) -> str:
        names = (x if all(map(is_name, x.split("."))) else quoted(x) for x in note.names)
        return f"{note.word}({', '.join(names)})" if note.names else note.word

    added = list(dict.fromkeys(notes))
    return replace(
        handler,
        annotations=(*handler.annotations, *map(written, added)),
        named=(*handler.named, *(note for note in added if note.names)),
    )


def annotations_of(handler: n.Handler, *words: str) -> list[n.Annotation]:
    """Return those annotations of a handler that have one of the `words`."""
    plain = [n.Annotation(word, ()) for word in words if word in handler.annotations]
    return plain + [n.Annotation(x.word, x.names) for x in handler.named if x.word in words]


def options_of(
    written: Sequence[n.PageOption], report: Callable[[InvalidPage], None], **examples: str
) -> dict[str, tuple[n.Str, ...]]:
    """Return the arguments of the valid options by their words, and `report` the others.

    Each example shows whether an option takes fields, a string or nothing.
    """
    options: dict[str, tuple[n.Str, ...]] = {}
    for option in written:
        if option.word not in examples or option.word in options:
            problem = "is given twice" if option.word in options else "is no option here"
            known = ", ".join(f"`{word}{example}`" for word, example in examples.items())
            report(InvalidPage(f"`{option.word}` {problem}", option, f"the options are {known}"))
            continue
        example = examples[option.word]
        strings = [arg for arg in option.args if arg.span.text.startswith('"')]
        if '"' in example:
            is_valid = len(strings) == len(option.args) <= 1
        else:
            is_valid = not strings and bool(option.args) == bool(example)
        if is_valid:
            options[option.word] = option.args
        else:
            fix = f"write it like `{option.word}{example}`"
            report(InvalidPage(f"`{option.word}` has the wrong arguments", option, fix))
    return options
