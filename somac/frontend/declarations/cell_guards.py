"""Copies the access rules of a cell, `cell Admin [role(admin)]`, to the handlers that it serves."""

from dataclasses import replace

from .. import nodes as n
from ..catalogue.annotations import Target, annotation_fix, annotations_of
from ..diagnostics import Diagnostic, Severity
from ..program import Program, sections
from ..syntax.printer import is_name, quoted
from .program_scale import LOCAL

RATE_LIMIT, HEADER, FRAME = "rate_limit", "header", "frame"
MAIN = n.Annotation("main", ())
"""Marks the cell that gets the names without a prefix, whatever the order of the cells."""

_TAKES_NAMES = {"user": False, "public": False, "role": True, "signed": True}
_HOOKS = frozenset(annotations_of(Target.HOOK))
"""The annotations of the handlers that the runtime calls, and no client."""


def with_cell_guards(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with the access rules of cells on their handlers, and the errors."""
    annotated = [cell for cell in program.all_cells if cell.annotations and cell.kind != "type"]
    if not annotated:
        return program, []
    errors = [
        _invalid_option(note, cell, program)
        for cell in annotated
        for note in cell.annotations
        if not _is_valid(note, cell, program)
    ]
    has_routes = any(one.routes for cell in program.live for one in sections(cell, n.Handler))

    def guarded(cell: n.Cell) -> n.Cell:
        if not _rules(cell) or cell.kind != "cell":
            return cell
        updated = (
            (
                _with_rules(section, _rules(cell))
                if isinstance(section, n.Handler) and takes_cell_rules(section, has_routes)
                else section
            )
            for section in cell.sections
        )
        return replace(cell, sections=tuple(updated))

    return program.with_cells(tuple(map(guarded, program.cells))), errors


def _invalid_option(note: n.Annotation, cell: n.Cell, program: Program) -> Diagnostic:
    if cell not in program.live:
        fix = "remove it, or put it on a top-level cell"
    else:
        fix = annotation_fix(note.word, Target.CELL)
    message = f"invalid option of '{cell.name}'"
    return Diagnostic("E400", Severity.ERROR, message, note.span, fix=fix)


def _rules(cell: n.Cell) -> tuple[n.Annotation, ...]:
    return tuple(note for note in cell.annotations if note.word in _TAKES_NAMES)


def _is_valid(note: n.Annotation, cell: n.Cell, program: Program) -> bool:
    if note == LOCAL:
        return cell.kind == "cell"
    if note == MAIN:
        return cell in program.live
    takes_names = note.word in (RATE_LIMIT, HEADER, FRAME) or _TAKES_NAMES.get(note.word)
    return takes_names == bool(note.names) and cell in program.live


def _own_rules(handler: n.Handler) -> set[str]:
    return {note.partition("(")[0] for note in handler.annotations} & _TAKES_NAMES.keys()


def takes_cell_rules(handler: n.Handler, has_routes: bool) -> bool:
    """Return whether the annotations of a cell apply to one of its handlers."""
    if handler.routes or handler.name in ("request", "ws") or _own_rules(handler):
        return True
    is_startup = handler.name in ("init", "start") and not handler.params
    is_internal = is_startup or handler.name[0] == "_" or _HOOKS & set(handler.annotations)
    return not (has_routes or is_internal)


def _with_rules(handler: n.Handler, rules: tuple[n.Annotation, ...]) -> n.Handler:
    """Add `rules` to the handler's own. Only `public` is an exception, so no rule weakens one."""
    own = _own_rules(handler)
    if "public" in own:
        return handler
    added = [rule for rule in rules if not (own and rule.word == "public")]
    logins = [rule for rule in added if rule.word in ("user", "role")] if own == {"signed"} else []
    return replace(
        handler,
        inherited_login=_text(logins[0]) if logins else None,
        annotations=tuple(dict.fromkeys((*handler.annotations, *map(_text, added)))),
        named=(*handler.named, *(replace(rule) for rule in added if rule.names)),
    )


def _text(rule: n.Annotation) -> str:
    names = ", ".join(name if is_name(name) else quoted(name) for name in rule.names)
    return f"{rule.word}({names})" if names else rule.word
