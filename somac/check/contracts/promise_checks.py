"""Checks the promises in a face."""

from collections.abc import Callable, Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import misspelt
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of, sections, slots_of
from ...resolve.annotations.access_control import access_of
from ...resolve.annotations.slot_annotations import written_annotations
from ..context import CheckContext, diagnose, error
from ..names.duplicate_declarations import signatures


def _every_slot(name: str) -> Callable[[n.Cell], bool]:
    def holds(cell: n.Cell) -> bool:
        return all(name in written_annotations(slot).names for slot in slots_of(cell).values())

    return holds


def _all_persistent(cell: n.Cell) -> bool:
    return all(written_annotations(slot).persistent for slot in slots_of(cell).values())


def _has_auth(cell: n.Cell) -> bool:
    return any(access_of(handler) is not None for handler in handlers_of(cell).values())


STRUCTURAL: dict[str, Callable[[n.Cell], bool]] = {
    "all_persistent": _all_persistent,
    "all_encrypted": _every_slot("encrypted"),
    "all_consistent": _every_slot("consistent"),
    "has_auth": _has_auth,
    "has_face": lambda cell: bool(sections(cell, n.Face)),
    "has_memory": lambda cell: bool(sections(cell, n.Memory)),
    "has_signals": lambda cell: any(True for _ in signatures(cell, "signal")),
}

REMEDIES = {
    "all_persistent": "remove `ephemeral` from every slot",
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
                yield diagnose(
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
                message = f"promise on '{cell.name}' is an expression, so it is not checked"
                yield diagnose("A142", message, promise, "write a `promise` for each name")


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
    return diagnose("A142", message, node, f"write one of {', '.join(sorted(known))}")


def _names(value: n.Node) -> set[str]:
    return {node.name for node in walk(value) if isinstance(node, n.Name)}
