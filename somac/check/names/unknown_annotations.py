"""Checks for unknown annotations on state machines and handlers, whose intended effect is lost."""

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.base.spelling import misspelt, nearest
from ...frontend.catalogue.annotations import (
    HANDLER_TARGETS,
    Target,
    annotation_fix,
    annotations_of,
    meanings_of,
)
from ...frontend.declarations.cell_guards import RATE_LIMIT
from ...frontend.declarations.identity_handlers import IDENTITY_KINDS, identity_kind
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, python_of, sections
from ...frontend.syntax.foreign_syntax import library_hint
from ...resolve.access.policies import ROWS, has_public_rows, policies_of
from ...resolve.annotations.access_control import (
    EVENTS,
    NAMED,
    PUBLIC,
    REVEALS,
    ROLE,
    SIGNED,
    USER,
    access_of,
    mistaken_guards,
    names_of,
)
from ...resolve.annotations.routes import COMMIT_ON_ERROR, is_route_annotation
from ..context import CheckContext, diagnose, error
from ..storage.slot_properties import misspelt_property, wrong_value

OF_HANDLERS = annotations_of(Target.HANDLER).keys() - {RATE_LIMIT, COMMIT_ON_ERROR}
"""The annotations of any handler, without the two that `is_route_annotation` accepts."""
OF_PYTHON = annotations_of(Target.PYTHON)
"""Additional annotations of Python handlers, which the grammar has already parsed."""


def check_annotations(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check the annotations of state machines, and then those of handlers."""
    for machine in sections(cell, n.Machine):
        may_have_rows = policies_of(context.program) or has_public_rows(cell, machine, False)
        usable = [name for name in annotations_of(Target.MACHINE) if name != ROWS or may_have_rows]
        owner = f"state machine '{machine.name}'"
        for prop in machine.properties:
            if prop.name not in usable:
                fix = annotation_fix(prop.name, Target.MACHINE)
                if prop.name == ROWS:
                    fix = f"name a Map slot of this cell with single keys, or remove `{ROWS}`"
                yield _unused_annotation(prop.name, usable, owner, prop, fix)
            elif prop.name == "max_instances" and (problem := wrong_value(prop, machine.name)):
                yield problem
    for handler in sections(cell, n.Handler):
        guards = mistaken_guards(context.program, handler)
        for note in handler.annotations:
            for found in _check_handler_annotation(note, handler, context.program):
                yield (
                    _mistaken_guard(note, handler)
                    if note in guards and found.code == "A107"
                    else found
                )
        yield from _contradictions(cell, handler)
        if handler.inherited_login:
            yield _inherited_login(cell, handler)
        yield from _unknown_senders(handler, context)


def _mistaken_guard(word: str, handler: n.Handler) -> Diagnostic:
    message = f"unknown annotation '{word}' on handler '{handler.name}' looks like an access rule"
    fix = f"write `user` or `role({word})`, or remove it; until then, callers need that role"
    return diagnose("A107", message, handler, fix)


def _inherited_login(cell: n.Cell, handler: n.Handler) -> Diagnostic:
    rule = handler.inherited_login
    message = (
        f"webhook '{handler.name}' also needs a login, because cell '{cell.name}' has `{rule}`:"
        " a request that is only signed gets 401"
    )
    fix = f"add `{rule}` if its senders do log in, or `public` if the signature is enough"
    return diagnose("W137", message, handler, fix)


def _is_exempt_webhook(cell: n.Cell, handler: n.Handler) -> bool:
    """Return whether `public` only exempts a restricted handler from the login of its cell."""
    has_login = any(note.word in (USER, ROLE) for note in cell.annotations)
    return has_login and not (USER in handler.annotations or names_of(handler, ROLE))


def _contradictions(cell: n.Cell, handler: n.Handler) -> Iterator[Diagnostic]:
    access, is_public = access_of(handler), PUBLIC in handler.annotations
    if access and is_public and not _is_exempt_webhook(cell, handler):
        problem, fix = "is both `public` and restricted", "remove `public`, or the access rules"
    elif (access or is_public) and handler.name.startswith("_"):
        problem = "is private, so its access annotation has no effect"
        fix = "annotate the handlers that call it, or remove the `_` from its name"
    elif access and access.signed and handler.name == "ws":
        problem, fix = "cannot verify a signature of each message", "use `user` or `role(…)`"
    else:
        return
    yield diagnose("A410", f"handler '{handler.name}' {problem}", handler, fix)


def _unused_annotation(
    word: str, usable: Iterable[str], owner: str, node: n.Node, fix: str
) -> Diagnostic:
    if near := misspelt(word, usable):
        return misspelt_property(word, near, owner, node)
    if removed := library_hint(f"annotation.{word}"):
        return removed.added_to(diagnose("A107", f"'{word}' is not an annotation", node, fix))
    return diagnose("A107", f"'{word}' has no effect on {owner}", node, fix)


def _handler_fix(word: str, handler: n.Handler) -> str:
    if python_of(handler) is None:
        return annotation_fix(word, *HANDLER_TARGETS)
    return annotation_fix(word, *HANDLER_TARGETS, Target.PYTHON)


def _check_handler_annotation(
    note: str, handler: n.Handler, program: Program
) -> Iterator[Diagnostic]:
    """Check one handler annotation and its arguments.

    For example, `[role]` names no role, and `[user(ann)]` would admit every authenticated user.
    """
    if is_route_annotation(note, handler):
        return
    word, names, _ = note.partition("(")
    if word in IDENTITY_KINDS and identity_kind(program, handler):
        return
    if word == EVENTS and names and handler.name == "ws":
        return
    takes = word in (*NAMED, REVEALS)
    known = OF_HANDLERS if python_of(handler) is None else (*OF_HANDLERS, *OF_PYTHON)
    if word in OF_PYTHON and word in known:
        if word == "timeout" and not names:
            message = f"'timeout' of handler '{handler.name}' requires a duration"
            yield error("E108", "invalid_properties", message, handler, "write `timeout(10s)`")
        elif word == "raises" and not names:
            message = f"'raises' of handler '{handler.name}' requires the names of exceptions"
            yield error("E108", "invalid_properties", message, handler, "write `raises(KeyError)`")
        return
    if word not in OF_HANDLERS and (not names or misspelt(word, OF_HANDLERS)):
        fix = _handler_fix(word, handler)
        yield _unused_annotation(word, known, f"handler '{handler.name}'", handler, fix)
    elif word not in OF_HANDLERS:
        problem = "invalid" if meanings_of(word) else "unknown"
        message = f"{problem} annotation '{word}(…)' on handler '{handler.name}'"
        fix = _handler_fix(word, handler)
        yield error("E108", "invalid_properties", message, handler, fix)
    elif takes != bool(names):
        message = f"'{word}' of handler '{handler.name}' takes {'names' if takes else 'no names'}"
        fix = f"write `[{word}(…)]`" if takes else f"write `[{word}]`"
        yield error("E108", "invalid_properties", message, handler, fix)


def _unknown_senders(handler: n.Handler, context: CheckContext) -> Iterator[Diagnostic]:
    for name in names_of(handler, SIGNED):
        known = context.manifest.webhooks
        if name not in known:
            near = nearest(name, known)
            fix = f'add `[webhooks.{name}]` with `secret = "env:NAME"` to soma.toml'
            yield error(
                "E109",
                "invalid_properties",
                f"handler '{handler.name}' is [signed({name})], and soma.toml has no"
                f" [webhooks.{name}]",
                handler,
                f"write `signed({near})`" if near else fix,
            )
