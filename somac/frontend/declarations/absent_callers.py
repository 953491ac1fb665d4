"""Keeps what a caller lacks from matching what a row lacks (design/serving.md).

In a policy, `p.reviewer == caller.user` becomes `caller.user != () && p.reviewer == caller.user`,
so the planner and the prover see what runs. A helper that changes is copied, because handlers may
call it too.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from enum import Enum, auto

from .. import nodes as n
from ..ast_walk import bound_names, children, rewrite, walk
from ..catalogue.builtins import has_trait
from ..program import Program, handlers_of, sections

COPY = "_for_policy_"
"""Begins the name of a helper's copy."""


class _Origin(Enum):
    """How a value depends on the caller."""

    NONE = auto()
    CALLER = auto()
    CLAIMS = auto()
    PRESENT = auto()
    OPTIONAL = auto()


_Use = tuple[int, tuple[_Origin, ...], bool]
"""The id of a handler, the origins of its arguments, and whether the caller may be anonymous."""


def claim_name(node: n.Node) -> str:
    """Return the `team` of `….claims.team` or `….claims["team"]`, or "" for another node."""
    match node:
        case n.Field(n.Field(_, "claims"), name) | n.Method(
            n.Field(_, "claims"), _, (n.Str(name),)
        ):
            return name
    return ""


def written_name(handler: str) -> str:
    """Return the name of the helper that a handler is a copy of, or else its own."""
    return re.sub(f"^{COPY}[0-9]+_", "", handler)


def has_policy_copy(cell: n.Cell, helper: str) -> bool:
    """Return whether a policy calls a copy of a helper in its place."""
    return any(name != helper == written_name(name) for name in handlers_of(cell))


def called_handler(program: Program, cell: n.Cell, name: str) -> tuple[n.Cell, n.Handler] | None:
    """Return the handler that a name in `cell` calls, with its own cell."""
    qualifier, _, plain = name.rpartition(".")
    owner = program.cells_by_name.get(qualifier, cell)
    own = handlers_of(owner).get(plain)
    return (owner, own) if own else next(iter(program.handlers_for(cell, name)), None)


def with_absence_guards(program: Program) -> Program:
    """Return the program with guarded comparisons in its policies. Names must be resolved."""
    uses = _Uses(program)
    roots = [
        uses.add(cell, handler, (_Origin.CALLER,), "public" in policy.annotations)
        for cell in program.all_cells
        for policy in sections(cell, n.Policy)
        if (handler := handlers_of(cell).get(policy.handler))
    ]
    roots += [
        uses.add(cell, handlers_of(cell)[name], (_Origin.CALLER, _Origin.NONE), is_public=False)
        for cell in program.all_cells
        for tenant in sections(cell, n.Tenant)
        for name in (tenant.role, tenant.test)
    ]
    changed = [
        use for use, body in uses.bodies.items() if body.guarded({}) is not body.handler.body
    ]
    for use in changed:  # grows during iteration
        callers = (key for key, body in uses.bodies.items() if use in body.calls.values())
        changed += [key for key in callers if key not in changed]
    names = {}
    for at, use in enumerate(changed):
        prefix = "" if use in roots else f"{COPY}{at}_"
        names[use] = prefix + uses.bodies[use].handler.name

    def extended(cell: n.Cell) -> n.Cell:
        own = {names[use]: uses.bodies[use] for use in changed if uses.bodies[use].cell is cell}
        kept = (
            replace(s, cells=tuple(map(extended, s.cells))) if isinstance(s, n.Interior) else s
            for s in cell.sections
            if not (isinstance(s, n.Handler) and s.name in own)
        )
        return replace(
            cell, sections=(*kept, *(body.copy(name, names) for name, body in own.items()))
        )

    return program.with_cells(tuple(map(extended, program.cells))) if changed else program


class _Uses:
    """The handlers that policies reach, once for each combination of origins."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.bodies: dict[_Use, _Body] = {}

    def add(
        self, cell: n.Cell, handler: n.Handler, origins: tuple[_Origin, ...], is_public: bool
    ) -> _Use:
        use = id(handler), origins, is_public
        if use not in self.bodies:
            body = self.bodies[use] = _Body(self.program, cell, handler, use)
            for node in walk(handler.body):
                name, args = body.call_at(node)
                passed, callee = tuple(map(body.origin, args)), body.callee(name)
                if callee is not None and set(passed) - {_Origin.NONE}:
                    body.calls[node.span] = self.add(*callee, passed, is_public)
        return use


class _Body:
    """One use of a handler. `calls` has the uses that it makes, by the spans of its calls."""

    def __init__(self, program: Program, cell: n.Cell, handler: n.Handler, use: _Use) -> None:
        _, origins, self._is_public = use
        self._program, self.cell, self.handler = program, cell, handler
        self.calls: dict[object, _Use] = {}
        nodes = list(walk(handler.body))
        rebound = {*bound_names(node) for node in nodes}
        self._types = {p.name: p.type for p in handler.params if p.name not in rebound}
        self._origins = {p.name: origin for p, origin in zip(handler.params, origins, strict=False)}
        before: dict[str, _Origin] = {}
        while before != self._origins:
            before = dict(self._origins)
            for name, origin in (*self._bindings(node) for node in nodes):
                if origin is not _Origin.NONE:
                    is_only = self._origins.get(name, origin) is origin
                    self._origins[name] = origin if is_only else _Origin.OPTIONAL

    def _bindings(self, node: n.Node) -> Iterator[tuple[str, _Origin]]:
        args = (node.target, *node.args) if isinstance(node, n.Method) else self.call_at(node)[1]
        match node:
            case n.Let(name, value) | n.Assign(name, _, value):
                yield name, self.origin(value)
            case n.For(name, items):
                yield name, self._part_of(items)
            case n.Match(subject, arms, sugar=False):
                parts = (part for arm in arms for pattern in arm.patterns for part in walk(pattern))
                yield from (
                    (x, self._part_of(subject)) for part in parts for x in bound_names(part)
                )
            case _:
                lambdas = (arg for arg in args[1:] if isinstance(arg, n.Lambda))
                yield from ((function.param, self._part_of(args[0])) for function in lambdas)

    def call_at(self, node: n.Node) -> tuple[str, tuple[n.Expr, ...]]:
        """Return the name and the arguments of a call, or none for another node."""
        return (node.name, node.args) if isinstance(node, n.Call) else ("", ())

    def callee(self, name: str) -> tuple[n.Cell, n.Handler] | None:
        return called_handler(self._program, self.cell, name)

    # --- what may be absent -----------------------------------------------------------------------

    def origin(self, node: n.Node) -> _Origin:
        """Return how the value of an expression depends on the caller."""
        match node:
            case n.Name(name):
                return self._origins.get(name, _Origin.NONE)
            case n.Field(target, name) if (owner := self.origin(target)) is not _Origin.NONE:
                if owner is _Origin.CALLER and name != "user":
                    return _Origin.CLAIMS if name == "claims" else _Origin.PRESENT
                claim = self._field(n.TypeRef("Claims"), name) if owner is _Origin.CLAIMS else None
                is_set = not self._is_public and (owner is _Origin.CALLER or _is_required(claim))
                return _Origin.PRESENT if is_set else _Origin.OPTIONAL
        return self._part_of(node)

    def _part_of(self, whole: n.Node) -> _Origin:
        origins = {self.origin(node) for node in walk(whole) if isinstance(node, n.Name)}
        return _Origin.OPTIONAL if origins - {_Origin.NONE} else _Origin.NONE

    def _field(self, owner: n.TypeRef | None, name: str) -> n.TypeRef | None:
        record = self._program.records.get(owner.name) if owner and not owner.optional else None
        return next((f.type for f in record.fields if f.name == name), None) if record else None

    def _type(self, node: n.Node) -> n.TypeRef | None:
        match node:
            case n.Name(name) if self.origin(node) is _Origin.NONE:
                return self._types.get(name)
            case n.Field(target, name):
                return self._field(self._type(target), name)
            case n.Method(target, n.INDEX) if (key := self._type(target)) and key.name == n.TUPLE:
                return key.args[0]  # no component is optional
        callee = self.callee(self.call_at(node)[0])
        return callee[1].returns if callee else None

    def _is_present(self, node: n.Node) -> bool:
        match node:
            case n.Binary(op, _, right):
                return op != "??" or self._is_present(right)
            case n.Name(name) if name[0].isupper():
                return True
        is_typed = _is_required(self._type(node))
        is_literal = isinstance(node, n.Literal | n.Str | n.ListLit | n.Record | n.Unary)
        return is_literal or is_typed or self.origin(node) is _Origin.PRESENT

    def _optional_parts(self, node: n.Node) -> list[n.Expr]:
        """Return the parts of a value that come from the caller, and may be absent."""
        name, args = self.call_at(node)
        if has_trait(name, "keeps") or isinstance(node, n.MapLit) or name == "map":
            return [*self._optional_parts(arg) for arg in args]
        if isinstance(node, n.Str | n.Hole | n.ListLit | n.Record):
            return [*self._optional_parts(child) for child in children(node)]
        if not isinstance(node, n.Expr) or isinstance(node, n.Lambda) or self._is_present(node):
            return []
        return [node] if self.origin(node) is _Origin.OPTIONAL else []

    def _required(self, node: n.Node) -> list[n.Expr]:
        """Return the values that must be present for a comparison or a search to succeed."""
        name, args = self.call_at(node)
        if isinstance(node, n.Method):
            name, args = node.name, (node.target, *node.args)
        elif isinstance(node, n.Binary):
            name, args = node.op, (node.left, node.right)
        if len(args) != 2 or n.Unit() in args:
            return []
        if name in ("==", "!="):
            parts = [*self._optional_parts(arg) for arg in args]
            is_moot = any(map(self._is_present, args))
            return [part for part in parts if not (is_moot and part in args)]
        if name in ("contains", "index_of") and self._optional_parts(args[0]):
            return [] if self._is_present(args[1]) else [args[1]]
        is_tuple_key = name == "has" and isinstance(args[1], n.ListLit)  # it fails if one is absent
        is_search = name in ("contains", "index_of", "has") and not is_tuple_key
        return self._optional_parts(args[1]) if is_search else []

    # --- rewriting --------------------------------------------------------------------------------

    def guarded(self, names: dict[_Use, str]) -> n.Block:
        """Return the body with its guards, and with calls of the copies that have `names`."""

        def change(node: n.Node) -> n.Node:
            name, args = self.call_at(node)
            if (use := self.calls.get(node.span)) and use in names and self.callee(name):
                qualifier, dot, _ = name.rpartition(".")
                return n.Call(qualifier + dot + names[use], args, span=node.span)
            required = self._required(node)
            return _guarded(node, name, required) if required and isinstance(node, n.Expr) else node

        return rewrite(self.handler.body, change)

    def copy(self, name: str, names: dict[_Use, str]) -> n.Handler:
        """Return the guarded handler, without a route. It shares no node with the original."""
        plain = replace(self.handler, annotations=(), named=(), routes=(), was=None)
        return _fresh(replace(plain, name=name, body=self.guarded(names)))


def _is_required(declared: n.TypeRef | None) -> bool:
    return declared is not None and not declared.optional and declared.name != "Any"


def _fresh[N: n.Node](node: N) -> N:
    return rewrite(node, replace)  # later phases tell nodes apart by identity


def _guarded(node: n.Expr, name: str, required: list[n.Expr]) -> n.Expr:
    span, is_negated = node.span, isinstance(node, n.Binary) and node.op == "!="
    for value in reversed(required):
        test = n.Binary("==" if is_negated else "!=", _fresh(value), n.Unit(span=span), span=span)
        if name == "index_of":
            arms = (n.ExprStmt(arm, span=span) for arm in (node, n.Int(-1, span=span)))
            then, otherwise = (n.Block((arm,), span=span) for arm in arms)
            node = n.If(test, then, otherwise, is_operand=True, span=span)
        else:
            node = n.Binary("||" if is_negated else "&&", test, node, span=span)
    return node
