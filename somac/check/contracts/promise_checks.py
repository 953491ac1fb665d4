"""Structural promises and custom checkers, which are predicates over a cell's declarations."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import misspelt
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of, sections, slots_of
from ...resolve.annotations.access_control import access_of
from ...resolve.annotations.slot_annotations import written_annotations
from ..context import CheckContext, advice, error, warning
from ..names.duplicate_declarations import signatures


def _every_slot(name: str) -> Callable[[n.Cell], bool]:
    def holds(cell: n.Cell) -> bool:
        return all(name in written_annotations(slot).names for slot in slots_of(cell).values())

    return holds


def _has_auth(cell: n.Cell) -> bool:
    if any(access_of(handler) is not None for handler in handlers_of(cell).values()):
        return True
    return any(
        isinstance(d, n.Given) and d.name in ("auth", "token")
        for face in sections(cell, n.Face)
        for d in face.declarations
    )


CHECKER_PREDICATES: dict[str, Callable[[n.Cell], bool]] = {
    "has_auth": _has_auth,
    "has_face": lambda cell: bool(sections(cell, n.Face)),
    "has_memory": lambda cell: bool(sections(cell, n.Memory)),
    "has_signals": lambda cell: any(True for _ in signatures(cell, "signal")),
}

STRUCTURAL: dict[str, Callable[[n.Cell], bool]] = {
    "all_persistent": _every_slot("persistent"),
    "all_encrypted": _every_slot("encrypted"),
    "all_consistent": _every_slot("consistent"),
    **CHECKER_PREDICATES,
}

REMEDIES = {
    "all_persistent": "write `persistent` on every slot",
    "all_encrypted": "write `encrypted` on every slot",
    "all_consistent": "write `consistent` on every slot",
    "has_memory": "add a `memory` section",
    "has_face": "add a `face` section",
    "has_signals": "declare a `signal` in the face",
    "has_auth": "add `[user]`, `[role(…)]` or `[signed(…)]` to a handler",
}


def check_promises(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check structural promises, and warn that descriptive ones cannot be checked."""
    for face in sections(cell, n.Face):
        for promise in face.declarations:
            if not isinstance(promise, n.Promise):
                continue
            if promise.text and isinstance(promise.value, n.Str):
                yield warning(
                    "W141",
                    f"promise on '{cell.name}' is descriptive only, not machine-verifiable:"
                    f' "{promise.value.value}"',
                    promise,
                    f"replace the text in the face of '{cell.name}' by a structural promise such"
                    " as `has_auth`, or keep it as documentation",
                )
            elif isinstance(promise.value, n.Name):
                yield from _structural(cell, promise, promise.value.name)
            elif _names(promise.value) & STRUCTURAL.keys():
                yield _untested(f"promise on '{cell.name}'", promise, "promise")


def _structural(cell: n.Cell, promise: n.Promise, name: str) -> Iterator[Diagnostic]:
    holds = STRUCTURAL.get(name)
    if holds is None:
        yield _unknown(name, f"promise '{name}' on '{cell.name}'", STRUCTURAL, promise)
    elif not holds(cell):
        yield error(
            "E140",
            "promise_violation",
            f"structural promise violated in cell '{cell.name}': promise '{name}' is not satisfied",
            promise,
            f"in cell '{cell.name}' {REMEDIES[name]}, or remove the promise",
        )


def _unknown(name: str, what: str, known: Iterable[str], node: n.Node) -> Diagnostic:
    """Return an error for a misspelled promise, or advice for a name that may be documentation."""
    near = misspelt(name, known)
    if near is not None:
        message = f"{what} is not checked (did you mean '{near}'?)"
        fix = f"write `{near}`"
        return error("E142", "promise_violation", message, node, fix).about(name, near)
    message = f"{what} is not a structural promise, so it is not checked"
    return advice("A142", message, node, f"write one of {', '.join(sorted(known))}")


def _untested(what: str, node: n.Node, word: str) -> Diagnostic:
    message = f"{what} is an expression, so it is not checked"
    return advice("A142", message, node, f"write a `{word}` for each name")


def _names(value: n.Node) -> set[str]:
    return {node.name for node in walk(value) if isinstance(node, n.Name)}


def check_checkers(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `cell checker` requirements that have no effect: unknown names and expressions."""
    for checker in context.checkers:
        for prop in _requirements(checker):
            what = f"the requirement of checker '{checker.name}'"
            constraint = prop.constraint
            named = _negated(constraint) or constraint
            if not isinstance(named, n.Name):
                yield _untested(what, prop, "require")
            elif named.name not in CHECKER_PREDICATES:
                what = f"'{named.name}', {what},"
                yield _unknown(named.name, what, CHECKER_PREDICATES, prop)


def _requirements(checker: n.Cell) -> Iterator[n.Require]:
    for section in sections(checker, n.Rules):
        for rule in section.rules:
            if isinstance(rule, n.CheckRule):
                yield from (s for s in rule.body.statements if isinstance(s, n.Require))


def check_custom(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Apply the rules of every `cell checker` to `cell`."""
    for checker in context.checkers:
        text = _first_promise(checker)
        for prop in _requirements(checker):
            if not _passes(cell, prop.constraint):
                yield _failed(cell, checker, prop, text)


def _passes(cell: n.Cell, constraint: n.Node) -> bool:
    """Return whether `cell` meets a constraint. Unknown predicates pass."""
    if isinstance(constraint, n.Name):
        predicate = CHECKER_PREDICATES.get(constraint.name)
        return predicate is None or predicate(cell)
    operand = _negated(constraint)
    if isinstance(operand, n.Name):
        predicate = CHECKER_PREDICATES.get(operand.name)
        return predicate is None or not predicate(cell)
    return True


def _negated(constraint: n.Node) -> n.Node | None:
    if isinstance(constraint, n.Not):
        return constraint.operand
    if isinstance(constraint, n.Unary) and constraint.op == "!":
        return constraint.operand
    return None


def _failed(cell: n.Cell, checker: n.Cell, rule: n.Require, text: str | None) -> Diagnostic:
    reason = f" ({text})" if text is not None else ""
    what = f"checker '{checker.name}' failed: cell '{cell.name}' failed check '{rule.otherwise}'"
    named = rule.constraint.name if isinstance(rule.constraint, n.Name) else None
    remedy = REMEDIES.get(named or "", f"satisfy the check '{rule.otherwise}'")
    return error("E150", "other", what + reason, cell, f"in cell '{cell.name}' {remedy}")


def _first_promise(cell: n.Cell) -> str | None:
    """Return the first descriptive promise in a cell's faces, or None."""
    for face in sections(cell, n.Face):
        for declaration in face.declarations:
            if isinstance(declaration, n.Promise) and isinstance(declaration.value, n.Str):
                return declaration.value.value
    return None
