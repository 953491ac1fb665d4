"""Finds the index column that an expression over a row stands for, through `let` and helpers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from somart.core.model.index_spec import (
    CASE_CHANGES,
    FIELD,
    ITEMS,
    OPTIONAL_FIELD,
    STATE,
    UNTYPED,
    Column,
    Step,
)
from somart.core.model.query import KEY, TUPLE_KEY, Columns
lazy from somart.core.storage.value_codec import encode

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.limits import QUERY_INLININGS
from ..frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ..frontend.expansion.builtin_types import has_int_keys, tuple_key
from ..frontend.program import sections
from ..resolve.annotations.scale_settings import consistency_of, shards_of
from ..resolve.annotations.slot_annotations import written_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import is_plain, literal_string, written_entries
from ..resolve.code.name_resolution import FoundSlot, LocalCall
from ..resolve.code.scopes import Var
from ..typecheck import model as t
from ..typecheck.model import Type
from .code import Code, Source


class Path(NamedTuple):
    """A value that index steps compute from a row."""

    steps: tuple[Step, ...]
    type: Type

    def then(self, step: Step, result: Type) -> Path:
        return Path((*self.steps, step), result)


class Term(NamedTuple):
    """An expression of `body`, in which the `bound` variables stand for paths and other terms."""

    body: Body
    node: n.Node
    bound: Mapping[Var | None, Path | Term] = frozendict()

    def at(self, node: n.Node) -> Term:
        return self._replace(node=node)

    def binding(self, var: Var | None, value: Path | Term) -> Term:
        return self._replace(bound={**self.bound, var: value})


def inlined_terms(code: Code, term: Term) -> Iterator[Term]:
    """Yield a term and those that its variables stand for."""
    yield term
    for node in walk(term.node):
        if isinstance(inner := term.bound.get(code.variable(term.body, node)), Term):
            yield from inlined_terms(code, inner)


def is_spread(found: FoundSlot) -> bool:
    """Return whether each node of an eventually consistent cluster holds a part of a slot."""
    cell, slot = found
    is_sharded = consistency_of(cell) != "strong" and slot.name in shards_of(cell)
    return is_sharded and not written_annotations(slot).is_per_process


class ColumnFinder:
    """The columns of one source. `row` is one of its items, if an index can describe them."""

    def __init__(self, code: Code, source: Source) -> None:
        self.code, self.source = code, source
        self._declarations = declarations = code.types.declarations
        declared = source.slot[1].type
        value = declarations.type(declared).element
        self.row: Path | None = Path((), value)
        if source.part == "keys":
            self.row = self._key()
        elif source.part == "list" and declared.name != "Map":
            self.row = None
        self._inlinings = QUERY_INLININGS

    def _key(self) -> Path | None:
        slot = self.source.slot[1]
        if has_int_keys(self.code.program, slot.type):
            return Path((("key",), ("int",)), t.INT)
        if tuple_key(slot):
            return Path((("key",),), self._declarations.type(slot.type.args[0]))
        is_string = self._declarations.slot_key(slot).kind == "String"
        return Path((("key",),), t.STRING) if is_string else None

    def var(self, term: Term, node: n.Node) -> Var | None:
        return self.code.variable(term.body, node)

    # --- inlining ---------------------------------------------------------------------------------

    def applied(self, function: Term, argument: Path | Term | None) -> Term | None:
        """Return the body of a lambda, or of the one in a variable, for an argument."""
        found = self.code.function(function.body, function.node)
        if found is None or argument is None:
            return None
        scopes = self.code.resolution.scopes(function.body)
        inner, param = scopes.functions[id(found)], scopes.variables[id(found)]
        if inner.copies or param.writes > 1:
            return None
        if found is not function.node:  # its variables must mean the same where it is used
            names = [one.name for one in scopes.all_variables]
            if any(one.writes > 1 or names.count(one.name) > 1 for one in inner.captures):
                return None
        return function.at(found.body).binding(param, argument)

    def inlined(self, term: Term) -> Term | None:
        """Return what a variable, a call or a block that begins with `let` stands for."""
        match term.node:
            case n.Name():
                found = term.bound.get(self.var(term, term.node))
                return found if isinstance(found, Term) else None
            case n.Block((n.ExprStmt(value),) | (n.Return(value), *_)):
                return term.at(value)
            case n.Field(target, name) if self._inlinings > 0:
                is_entry = self.code.types.field_access(term.node) == "entry"
                return self.written(term.at(target))[0].get(name) if is_entry else None
        if self._inlinings <= 0:
            return None
        found = self._after_let(term) or self._called(term)
        self._inlinings -= found is not None
        return found

    def members(self, record: Term) -> dict[str, Term]:
        """Return the fields of a record that is written out in full, or none."""
        fields, base = self.written(record)
        return {} if base else fields

    def written(self, record: Term) -> tuple[dict[str, Term], Term | None]:
        """Return the fields that a record literal names, and what it spreads before them."""
        inner: Term | None = record
        while inner is not None:
            if self.code.types.conversion(inner.node) is not None:
                return {}, None
            record, inner = inner, self.inlined(inner)
        node, entries = record.node, written_entries(record.node)
        if not (isinstance(node, n.RecordBuilder) and all(name for name, _ in entries)):
            return {}, None
        base = record.at(node.base) if node.base else None
        return {str(name): record.at(value) for name, value in entries}, base

    def member(self, item: Path | Term | None, name: str | None) -> Path | Term | None:
        """Return a field of a row, or of what a `map` has made of it."""
        if not isinstance(item, Term):
            return self.field(item, name)
        fields, base = self.written(item)
        return fields.get(name or "") or self.member(base or self.path(item), name)

    def _after_let(self, term: Term) -> Term | None:
        match term.node:
            case n.Block((n.Let() as let, *rest)):
                if (var := self.var(term, let)) and var.writes == 1:
                    return term.at(n.Block(tuple(rest))).binding(var, term.at(let.value))
        return None

    def _called(self, term: Term) -> Term | None:
        target, args = self.code.call(term.body, term.node)
        if isinstance(target, LocalCall) and len(args) == 1:
            return self.applied(term, term.at(args[0]))
        callee, args = self.code.helper(term.body, term.node)
        if callee is None or callee.handler is None:
            return None
        params = self.code.resolution.scopes(callee).function.variables[: len(callee.params)]
        defaults = [self.code.default(param) for param in callee.handler.params[len(args) :]]
        values = [*map(term.at, args), *(Term(callee, node) for node in defaults if node)]
        if None in defaults or any(var.writes > 1 for var in params):
            return None
        return Term(callee, callee.root, dict(zip(params, values, strict=True)))

    def expanded(self, term: Term) -> Term:
        """Return a term after all inlining."""
        while (inner := self.inlined(term)) is not None:
            term = inner
        return term

    # --- paths ------------------------------------------------------------------------------------

    def path(self, term: Term | None) -> Path | None:
        """Return the path that a term computes, if it is one."""
        if term is None:
            return None
        term = self.expanded(term)
        match term.node:
            case n.Name():
                found = term.bound.get(self.var(term, term.node))
                return found if isinstance(found, Path) else None
            case n.Field(target, name):
                is_entry = self.code.types.field_access(term.node) == "entry"
                member = self.member(term.at(target), name) if is_entry else None
                return member if isinstance(member, Path) else None
            case n.Method(target, n.INDEX | n.ARGUMENT, (position, *_)):
                return self.element(self.path(term.at(target)), position)
            case n.Method(target, "get", (n.Int() as position,)):
                return self.element(self.path(term.at(target)), position)
            case n.Method(target, "split", args):
                return self._function(term, "split", (target, *args))
            case n.Binary("??", left, right):
                return self._defaulted(self.path(term.at(left)), right)
            case n.Match(subject, (n.Arm(body=n.Unit()), n.Arm((name,), None, value)), sugar=True):
                owner = self.path(term.at(subject))  # `x?.name`
                if owner is not None and isinstance(value, n.Field):
                    owner = owner._replace(type=owner.type.optional())
                    return self.path(term.at(value).binding(self.var(term, name), owner))
        return self._function(term, *self.code.builtin(term.body, term.node))

    def field(self, owner: Path | None, name: str | None) -> Path | None:
        """Return the path of a field."""
        if owner is None or not name or owner.type.kind not in ("Any", *t.MAPS):
            return None
        found = (self._declarations.fields(owner.type) or {}).get(name, t.ANY).when_read
        if name in HIDDEN_FIELDS and found.dynamic:
            return None
        if owner.type.absence:
            return owner.then((OPTIONAL_FIELD, name), found.optional())
        return owner.then((FIELD, name), found)

    def items(self, whole: Path | None) -> Path | None:
        """Return the path of the items of a List."""
        if whole is None or whole.type.kind not in ("List", "Any") or self.is_tuple_key(whole):
            return None
        return None if (ITEMS,) in whole.steps else whole.then((ITEMS,), whole.type.element)

    def is_tuple_key(self, path: Path) -> bool:
        return path.steps == (("key",),) and bool(path.type.parts)

    def element(self, owner: Path | None, position: n.Expr) -> Path | None:
        """Return the path of `owner[position]`."""
        if owner is None or not self.is_tuple_key(owner):
            return self.field(owner, literal_string(position))
        if not isinstance(position, n.Int) or not 0 <= position.value < len(owner.type.parts):
            return None
        part = owner.type.parts[position.value]
        return Path((("key", position.value),), part) if part.kind in ("Int", "String") else None

    def _defaulted(self, value: Path | None, default: n.Expr) -> Path | None:
        if value is None:
            return None
        if isinstance(default, n.Int | n.Bool) or (
            isinstance(default, n.Str) and is_plain(default)
        ):
            return value.then(("default", *encode(default.value)), value.type.present)
        is_empty = isinstance(default, n.ListLit) and not default.items
        return value.then(("default", *encode([])), value.type.present) if is_empty else None

    def _function(self, term: Term, name: str, args: tuple[n.Expr, ...]) -> Path | None:
        is_step = name in (*CASE_CHANGES, "split", "get_status")
        value = self.path(term.at(args[0])) if is_step and args else None
        if value is None or (STATE,) in value.steps:
            return None
        is_string = value.type.kind in ("String", "Any")
        match name, args[1:]:
            case _, () if name in CASE_CHANGES and is_string:
                return value.then((name,), t.STRING)
            case "split", (separator,) if is_string and literal_string(separator):
                step = name, literal_string(separator)
                return None if value.type.absence else value.then(step, t.list_of(t.STRING))
            case "get_status", ():
                cell = self.source.slot[0]
                is_own = cell is term.body.cell and bool(sections(cell, n.Machine))
                return value.then((STATE,), t.STRING) if is_own else None
        return None

    # --- columns ----------------------------------------------------------------------------------

    def column(self, path: Path) -> str:
        """Return the text of a path's column."""
        if self.is_tuple_key(path):
            return TUPLE_KEY
        kind = path.type.kind
        is_typed = kind in t.SCALARS or kind == "Variant"
        return str(Column(path.steps, kind if is_typed else UNTYPED))

    def enum(self, path: Path) -> list[str]:
        """Return the variants of a path's type in their order, unless one has a payload."""
        variants = self.code.program.sums.get(path.type.name, {})
        is_plain = all(one.shape == "unit" for one in variants.values())
        return list(variants) if is_plain and self.column(path).endswith(":Variant") else []

    def sort_column(self, path: Path | None) -> Columns:
        """Return the column that is in the ascending order of a path, if there is one."""
        if path is None or (STATE,) in path.steps:
            return ()
        if names := self.enum(path):
            ranks = (word for at, name in enumerate(names) for word in (name, f"{at:05}"))
            return (self.column(path.then(("rename", *ranks), path.type)),)
        if self.is_tuple_key(path):
            return (KEY,) if all(one.kind != "Variant" for one in path.type.parts) else ()
        return (self.column(path),) if path.type.kind in ("Any", *t.SCALARS) else ()

    def group_column(self, path: Path | None) -> str:
        """Return the column of a path if its values are equal exactly when their keys are."""
        if path is None or (STATE,) in path.steps:
            return ""
        is_exact = path.type.kind in ("String", "Int", "Bool", "Any") or self.enum(path)
        return self.column(path) if is_exact else ""
