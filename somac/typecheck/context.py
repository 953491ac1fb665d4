"""The state of checking one body, and the reporting of mismatches."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.source import Span
from ..frontend.spelling import misspelt, nearest
from ..resolve.bodies import Body
from ..resolve.name_resolution import Resolution
from . import model as t
from .declarations import Declarations
from .flow import Flow
from .model import Absence, Type
from .narrowing import Narrowing

FIELD, MISMATCH, ABSENT = "field", "mismatch", "absent"
_QUOTED_CHARACTERS = 40


class Mismatch(NamedTuple):
    """A type error. `kind` is FIELD, MISMATCH or ABSENT."""

    kind: str
    span: Span
    message: str
    fix: str
    cause: int = 0


class BodyContext:
    """What the typing rules share while they check one body.

    `infer` types an expression, and `apply` the body of a lambda that gets an argument of a given
    type. Both are supplied by the `BodyChecker`.
    """

    infer: Callable[[n.Node], Type]
    apply: Callable[[n.Lambda, Type], tuple[Type, Type]]

    def __init__(
        self, resolution: Resolution, declarations: Declarations, body: Body, types: dict[int, Type]
    ) -> None:
        self.resolution, self.declarations, self.body = resolution, declarations, body
        self.scopes = resolution.scopes(body)
        self.types = types
        self.flow = Flow()
        self.narrowing = Narrowing(resolution, body, self.flow)
        self.mismatches: list[Mismatch] = []
        self.untested: set[int] = set()

    def type(self, node: n.Node) -> Type:
        """Return the type that has been inferred for `node`."""
        return self.types.get(id(node), t.ANY)

    def report(self, kind: str, node: n.Node, message: str, fix: str, cause: int = 0) -> None:
        if self.flow.reachable:
            self.mismatches.append(Mismatch(kind, node.span, message, fix, cause))

    def reject(self, node: n.Node, message: str, fix: str) -> Type:
        """Report a value of the wrong type. It counts as `Any` from here on, to avoid a cascade."""
        self.report(MISMATCH, node, message, fix)
        self.narrowing.forget(node)
        return t.ANY

    def present(self, node: n.Node, use: str) -> Type:
        """Return the type of a value that must not be `()`, and report if it may be."""
        found = self.type(node)
        if self.flow.reachable:
            self.untested.add(found.cause)
        if found.absence is Absence.CHECKED:
            text = quoted(node)
            message = f"{use}: `{text}` may be `()`, as its type is {found}"
            fix = f"test `{text} != ()` with `if` or `require` first, or give a default with `??`"
            self.report(ABSENT, node, message, fix, found.cause)
            self.narrowing.set_present(node)
        return found.present

    def expect(self, node: n.Node, wanted: Type, label: str, returned: bool = False) -> bool:
        """Report unless the value of `node` fits `wanted`, and return whether it does.

        A handler may always return an HTTP response, or an error for `?`.
        """
        if wanted.dynamic:
            return True
        for leaf, found in self._results(node):
            if returned:
                results = t.join_all(one for one in found.options if not _is_failure(one))
                if results.kind != "Never":
                    results = results._replace(absence=found.absence, cause=found.cause)
                found = results
            if not self._fits(leaf, found, wanted, label):
                return False
        return True

    def _fits(self, node: n.Node, found: Type, wanted: Type, label: str) -> bool:
        if isinstance(node, n.ListLit) and wanted.kind == "List":
            return all(self.expect(item, wanted.element, label) for item in node.items)
        misfit = self.declarations.misfit(found, wanted)
        if misfit is None:
            return True
        kind, span = ABSENT if misfit.absent else MISMATCH, misfit.origin or node.span
        message, cause = f"{label}: {misfit.problem}", misfit.absent.cause if misfit.absent else 0
        self.mismatches.append(Mismatch(kind, span, message, misfit.fix, cause))
        self.narrowing.forget(node)
        return False

    def _results(self, node: n.Node) -> Iterator[tuple[n.Node, Type]]:
        """Yield the innermost nodes that can give `node` its value, with their types."""
        found = self.type(node)
        if found.kind == "Never" or id(node) not in self.types:
            return
        if isinstance(node, n.Block) and node.statements:
            yield from self._results(node.statements[-1])
        elif isinstance(node, n.ExprStmt):
            yield from self._results(node.value)
        elif isinstance(node, n.If | n.IfExpr):
            yield from self._results(node.then)
            yield from self._results(node.otherwise) if node.otherwise else [(node, t.UNIT)]
        elif isinstance(node, n.Match):
            for arm in node.arms:
                yield from self._results(arm.body)
            if found.absence is Absence.CHECKED:
                yield node, found
        else:
            yield node, found

    def field(self, owner: Type, name: str, node: n.Node, subject: n.Node | None = None) -> Type:
        """Return the type of a field of a Map, and report at `node` if it cannot have that field.

        A Shape that is made of literals is undeclared, so there only a misspelling is reported.
        """
        found: list[Type] = []
        known: dict[str, Type] = {}
        for member in owner.options:
            fields = self.declarations.fields(member)
            if fields is None:
                found.append(member.element if member.kind == "Map" else t.ANY)
            elif name in fields:
                return self._common_field(owner, name)
            else:
                known |= fields
        strict = not found and any(member.name for member in owner.options)
        near = nearest(name, known) if strict else misspelt(name, known)
        if (strict or (near and owner.declared)) and not name.startswith("_"):
            self.unknown_field(owner, name, near, node, subject)
        return found[0].optional(Absence.UNCHECKED) if len(owner.options) == 1 and found else t.ANY

    def _common_field(self, owner: Type, name: str) -> Type:
        found = [(self.declarations.fields(one) or {}).get(name, t.ANY) for one in owner.options]
        return t.join_all(found)._replace(origin=None)

    def unknown_field(
        self, owner: Type, name: str, near: str | None, node: n.Node, subject: n.Node | None = None
    ) -> None:
        """Report a field that `owner` lacks. `subject` is the expression before the dot, if any."""
        first = owner.options[0]
        shown = quoted(subject) if subject else first.name or str(first)
        message = f"'{shown}' has no field '{name}'"
        if near is None:
            fields = ", ".join(self.declarations.fields(first) or ())
            self.report(FIELD, node, message, f"use one of its fields: {fields}")
        else:
            fix = f"write `{shown}.{near}`" if subject else f'write `"{near}"`'
            self.report(FIELD, node, f"{message} (did you mean '{near}'?)", fix)


def _is_failure(kind: Type) -> bool:
    """Return whether a type is that of an HTTP response or of an error."""
    if kind.fields is not None:
        return "error" in kind.fields or "_status" in kind.fields
    return kind.kind == "Map" and kind.name == t.RESPONSE.name


def quoted(node: n.Node) -> str:
    """Return the source of an expression on one line, shortened for a message."""
    text = " ".join(node.span.source.text[node.span.start : node.span.end].split())
    return text if len(text) <= _QUOTED_CHARACTERS else f"{text[: _QUOTED_CHARACTERS - 1]}…"
