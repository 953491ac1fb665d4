"""Expands type aliases, the type parameters of handlers, and `Response<T>` (design/compiler.md)."""

import re
from collections.abc import Mapping
from dataclasses import replace

from somart.core.values.scalars import PRIMITIVES

from .. import nodes as n
from ..ast_walk import rewrite, walk
from ..base import limits
from ..diagnostics import Diagnostic, Severity
from ..program import Program
from ..syntax.shorthands import type_value
from .wire_notes import TEXTS

RESPONSE = "Response"
_MAY_BE_NEEDED = re.compile(rf"\bon\s+\w+\s*[</]|\b{RESPONSE}\b")


class _InvalidType(Exception):
    def __init__(self, message: str, node: n.Node, fix: str) -> None:
        self.diagnostic = Diagnostic("E054", Severity.ERROR, message, node.span, fix=fix)


def with_plain_types(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with only the types that later phases know, and the errors."""
    try:
        expander = _Expander(program)
        return program.with_cells(tuple(map(expander.cell, program.cells))), []
    except _InvalidType as invalid:
        return program, [invalid.diagnostic]


def refined(meaning: n.TypeRef, use: n.TypeRef) -> n.TypeRef:
    """Return the type that a name stands for, with the `?` and the constraints of its `use`."""
    replaced = {note.name for note in use.constraints if note.name in TEXTS}
    inherited = (x for x in meaning.constraints if x.name not in replaced)
    constraints = (*inherited, *use.constraints)
    return replace(meaning, optional=meaning.optional or use.optional, constraints=constraints)


class _Expander:
    def __init__(self, program: Program) -> None:
        self._program = program
        types = program.type_names
        self._has_response = RESPONSE not in types
        self._aliases: dict[str, n.Alias] = {}
        self._parameters: tuple[str, ...] = ()  # of the generic record that is being expanded
        for alias in (*module.aliases for module in program.modules):
            if alias.name in (*types, *self._aliases, *PRIMITIVES, "List", "Map", "Any"):
                raise _InvalidType(f"there already is a type '{alias.name}'", alias, "rename it")
            self._aliases[alias.name] = alias
        for alias in self._aliases.values():  # an unused one must be valid too
            self._aliased(n.TypeRef(alias.name, tuple(map(n.TypeRef, alias.type_params))), ())

    def cell(self, cell: n.Cell) -> n.Cell:
        if not (self._aliases or _MAY_BE_NEEDED.search(cell.span.text)):
            return cell
        self._parameters = cell.type_params
        return rewrite(rewrite(cell, _with_variables), self._node)

    def _node(self, node: n.Node) -> n.Node:
        match node:
            case n.TypeRef(name) if name not in self._parameters:
                return self._aliased(node, ())
            case n.Str(type=n.TypeRef() as ref):
                return replace(type_value(ref), span=node.span)
            case n.Name(name) if self._is_alias(name):
                ref = self._aliased(n.TypeRef(name, span=node.span), ())
                is_plain = ref == n.TypeRef(ref.name)
                return replace(n.Name(ref.name) if is_plain else type_value(ref), span=node.span)
            case n.Record(name) | n.Call(name) if self._is_alias(name.partition(".")[0]):
                owner, dot, variant = name.partition(".")
                return replace(node, name=self._name(owner, node) + dot + variant)
            case n.VariantPattern(type_name=str(owner)):
                return replace(node, type_name=self._name(owner, node))
            case n.Machine(type=str(name)):
                return replace(node, type=self._name(name, node))
            case n.Handler(returns=n.TypeRef(body=n.TypeRef() as body) as response):
                returns = replace(body, optional=body.optional or response.optional)
                return replace(node, returns=returns, response=rewrite(response, replace))
        return node

    def _is_alias(self, name: str) -> bool:
        is_value = name in self._program.variants or name in self._program.cells_by_name
        return name in self._aliases and not is_value

    def _name(self, name: str, use: n.Node) -> str:
        return self._aliased(n.TypeRef(name, span=use.span), ()).name

    def _aliased(self, ref: n.TypeRef, outer: tuple[str, ...]) -> n.TypeRef:
        """Expand a type whose arguments are expanded. `outer` are the aliases that led to it."""
        alias = self._aliases.get(ref.name)
        if alias is None:
            return _response(ref) if ref.name == RESPONSE and self._has_response else ref
        if len(ref.args) != (count := len(alias.type_params)):
            message = f"wrong number of type arguments for '{ref.name}': expected {count}"
            raise _InvalidType(message, ref, f"its declaration is `{alias.span.text}`")
        if alias.name not in outer and len(outer) < limits.RECORD_DEPTH:
            bound = dict(zip(alias.type_params, ref.args, strict=True))
            meaning = rewrite(alias.type, lambda one: self._part(one, bound, (*outer, alias.name)))
            if sum(1 for _ in walk(meaning)) <= limits.TYPE_SIZE:
                return refined(meaning, ref)
        message = f"the alias '{alias.name}' is recursive or too large to expand"
        raise _InvalidType(message, alias, "declare a `cell type`, which may refer to itself")

    def _part(self, node: n.Node, bound: Mapping[str, n.TypeRef], outer: tuple[str, ...]) -> n.Node:
        node = replace(node)  # later phases tell nodes apart by identity
        if not isinstance(node, n.TypeRef):
            return node
        return refined(bound[node.name], node) if node.name in bound else self._aliased(node, outer)


def _response(ref: n.TypeRef) -> n.TypeRef:
    if len(ref.args) > 1:
        raise _InvalidType("a response has one type argument", ref, "write `Response<Body>`")
    body = ref.args[0] if ref.args else n.TypeRef("Any", span=ref.span)
    return replace(ref, name="Map", args=(), body=body)


def _with_variables(node: n.Node) -> n.Node:
    """Erase the type parameters of a generic handler, so that it is compiled only once."""
    if not isinstance(node, n.Handler) or not (params := node.type_params):
        return node

    def erased(inner: n.Node) -> n.Node:
        match inner:
            case n.TypeRef(name) if name in params:
                return replace(inner, name="Any", variable=name)
            case n.Name(name) if name in params:
                pass
            case n.Str(type=n.TypeRef() as ref) if type_variables(ref):
                pass
            case _:
                return inner
        message = "a type parameter is not known at run time"
        raise _InvalidType(
            message, inner, "let the caller, which knows the type, convert the value"
        )

    return rewrite(node, erased)


def type_variables(ref: n.TypeRef) -> set[str]:
    """Return the names of the type parameters that are written in a type."""
    return {one.variable for one in walk(ref) if isinstance(one, n.TypeRef) and one.variable}
