"""Proves that a handler's result has exactly its declared form, so that its check can be skipped.

    on page() -> Page { { items: rows |> map(r => { id: r.id }), total: len(rows) } }

is proved if `Page` declares just these fields, in this order, with these types. The proof assumes
that the rows have their declared types, which their decoder confirms at run time.
"""

from __future__ import annotations

from typing import NamedTuple

from ...frontend import nodes as n
from ...resolve.code.call_syntax import written_entries
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ...typecheck.model import Type
from ..naming.routines import Routine, Routines
from .checked_types import CheckedTypes


class _Scalar(NamedTuple):
    kind: str
    format: str
    is_optional: bool


class _List(NamedTuple):
    item: _Form


_Form = _Scalar | _List | dict[str, "_Form"] | None
"""What is known of a value: a record's fields in their order, or None for nothing."""


class ResultProofs:
    """The proofs of one program."""

    def __init__(self, routines: Routines, checked: CheckedTypes) -> None:
        self._routines, self._checked, self._types = routines, checked, checked.types
        self._results: dict[Routine, _Form] = {}

    def is_proved(self, handler: Routine) -> bool:
        """Return whether the check of a handler's result would return that unchanged."""
        declarations = self._types.declarations
        declared = declarations.result_ref(handler.source)
        if declared is None or declarations.is_constrained(declared):
            return False
        return self._fits(self._result(handler), declarations.type(declared))

    def _fits(self, form: _Form, declared: Type) -> bool:
        if isinstance(form, _Scalar):
            is_same = (form.kind, form.format) == (declared.kind, declared.format)
            return is_same and (bool(declared.absence) or not form.is_optional)
        if isinstance(form, _List):
            return declared.kind == "List" and self._fits(form.item, declared.element)
        fields = self._types.declarations.fields(declared) if declared.kind == "Record" else None
        if form is None or not fields or [*form] != [*fields]:
            return False
        return all(self._fits(form[name], field) for name, field in fields.items())

    def _result(self, routine: Routine) -> _Form:
        if routine not in self._results:
            self._results[routine] = None  # for a recursion
            has_one_end = not any(
                isinstance(node, n.Return | n.Propagate) for node in routine.nodes
            )
            if has_one_end and self._checked.trusts(routine):
                self._results[routine] = self._form(routine, routine.body)
        return self._results[routine]

    def _form(self, routine: Routine, node: n.Node) -> _Form:
        if self._types.conversion(node) is not None:
            return None
        match node:
            case n.Block((*_, last)):
                return self._form(routine, last)
            case n.ExprStmt(value):
                return self._form(routine, value)
        if not isinstance(node, n.Expr):
            return None
        return self._plain(self._types.of(node)) or self._built(routine, node)

    def _plain(self, checked: Type) -> _Form:
        """Return the form of a scalar or of a List of them, which its type determines."""
        if checked.kind == "List" and not checked.absence:
            return _List(item) if (item := self._plain(checked.element)) else None
        if checked.kind not in ("String", "Int", "Bool") or not self._checked.is_certain(checked):
            return None
        return _Scalar(checked.kind, checked.format, bool(checked.absence))

    def _built(self, routine: Routine, node: n.Expr) -> _Form:
        if isinstance(node, n.Name) and (var := routine.scopes.var(node)) and var.writes == 1:
            lets = (x for x in routine.nodes if isinstance(x, n.Let))
            value = next((let.value for let in lets if routine.scopes.var(let) is var), None)
            return None if value is None else self._form(routine, value)
        if not isinstance(node, n.Call):
            return None
        if isinstance(node, n.RecordBuilder):
            return self._record(routine, node)
        target = self._routines.call(routine, node)
        if isinstance(target, HandlerCall):
            return self._result(self._routines.of(target.body.root))
        match node.name if isinstance(target, BuiltinCall) else "", node.args:
            case "map", (items, n.Lambda() as function) if self._types.of(items).kind == "List":
                return _List(self._form(routine, function.body))
        return None

    def _record(self, routine: Routine, node: n.RecordBuilder) -> _Form:
        base = self._form(routine, node.base) if node.base else {}
        entries = written_entries(node)
        if not isinstance(base, dict) or not all(name for name, _ in entries):
            return None
        return base | {str(name): self._form(routine, value) for name, value in entries}
