"""Symbolic values of key expressions, from which `shard_routing` decides that two keys agree.

Equal terms have equal values within one call of a body, unless they contain `VARYING`.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import NamedTuple

from somart.core.model.query import Comparison, is_shard_column

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.base.limits import SHARD_KEY_SIZE
from ...frontend.catalogue.builtins import HIGHER_ORDER, Effect, Items, items_of
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.syntax.printer import expr_text
from ...plan.conditions import conjuncts
from ...plan.pipelines import pipelines_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.name_resolution import Resolution
from ...resolve.code.scopes import Var
from ...resolve.stored.shard_fields import shard_fields
from ...typecheck import infer


class Term(NamedTuple):
    """A value. `text` shows it, with a `{}` for each of the `parts`.

    A "param" has its position as `identity`. An "unknown" is computed at most once per call.
    """

    kind: str
    text: str = ""
    parts: tuple[Term, ...] = ()
    identity: Hashable = None

    def __str__(self) -> str:
        return self.text.format(*self.parts) if self.parts else self.text

    @property
    def size(self) -> int:
        return 1 + sum(part.size for part in self.parts)

    @property
    def varies(self) -> bool:
        """Whether the term may have several values in one call."""
        return self.kind == "varying" or any(part.varies for part in self.parts)


VARYING = Term("varying", "…")
Branches = tuple[tuple[Hashable, int], ...]
"""The `if` and `match` around a node that run at most once, each with the index of its branch."""

_ZERO = Term("constant", "0", identity="0")


def as_text(term: Term) -> Term:
    """Return the term for a value converted to a String."""
    return Term("text", "{}", (term,))


def first_component(key: Term) -> Term:
    """Return the term for `key[0]`."""
    return key.parts[0] if key.kind == "tuple" else Term("index", "{}[{}]", (key, _ZERO))


def placed(term: Term) -> Term:
    """Return what determines the shard of a key: the Int 7 and the String "7" are together."""
    while term.kind == "text":
        term = term.parts[0]
    return term._replace(text=str(term.identity)) if term.kind == "constant" else term


def substituted(term: Term, leaf: Callable[[Term], Term]) -> Term:
    """Return a callee's term for its caller. `leaf` replaces each parameter and unknown."""
    if term.kind in ("param", "unknown"):
        return leaf(term)
    parts = tuple(substituted(part, leaf) for part in term.parts)
    if term.kind == "index" and parts[1] == _ZERO:
        return first_component(parts[0])
    found = term._replace(parts=parts)
    return found if found.size <= SHARD_KEY_SIZE else VARYING


def _tuple(parts: Sequence[Term]) -> Term:
    return Term("tuple", f"({', '.join('{}' for _ in parts)})", tuple(parts))


class BodyTerms:
    """The terms of the expressions in one body, and the conditions under which its nodes run."""

    def __init__(self, resolution: Resolution, body: Body) -> None:
        self._resolution = resolution
        self._body = body
        self._scopes = resolution.scopes(body)
        self.branches: dict[int, Branches] = {}
        self._repeated: set[int] = set()
        self._terms: dict[int, Term] = {}
        self._definitions: dict[Var | None, n.Node] = {}
        self._items_of: dict[Var | None, n.Node] = {}
        self._copied = {*scope.copies for scope in self._scopes.functions.values()}
        self._visit()
        self.prefixes = self._prefixes()
        """The first component to which each read of a slot is limited, by the id of its node."""

    def is_repeated(self, node: n.Node) -> bool:
        """Return whether `node` may run more than once per call."""
        return id(node) in self._repeated

    def has_type(self, node: n.Node, *kinds: str) -> bool:
        """Return whether the type of an expression is one of `kinds`, and never `()`."""
        found = infer(self._resolution.program).of(node)
        return found.kind in kinds and not found.absence

    def unknown(self, node: n.Node, text: str) -> Term:
        """Return a term for a value that is computed at `node` and equals no other."""
        return VARYING if self.is_repeated(node) else Term("unknown", text, (), id(node))

    def term(self, node: n.Node, depth: int = 0) -> Term:
        """Return the term of an expression."""
        found = self._terms.get(id(node))
        if found is None:
            found = self._known(node, depth + 1) if depth < SHARD_KEY_SIZE else None
            if found is None or found.size > SHARD_KEY_SIZE or _is_opaque(found):
                is_function = isinstance(node, n.Lambda)  # its results may depend on memory
                found = VARYING if is_function else self.unknown(node, source_text(node))
            self._terms[id(node)] = found
        return found

    # --- Control flow -----------------------------------------------------------------------------

    def _visit(self) -> None:
        pending: list[tuple[n.Node, Branches, bool]] = [(self._body.root, (), False)]
        while pending:
            node, branches, repeated = pending.pop()
            if id(node) in self.branches:  # desugaring has put it in two places
                branches, repeated = (), True
            self.branches[id(node)] = branches
            if repeated:
                self._repeated.add(id(node))
            self._define(node)
            arms = {} if repeated else _arms(node)
            if not self._scopes.runs(node):
                continue
            for child in children(node):
                loops = isinstance(node, n.While | n.Lambda) or (
                    isinstance(node, n.For) and child is node.body
                )
                inner = (*branches, arms[id(child)]) if id(child) in arms else branches
                pending.append((child, inner, repeated or loops))

    def _define(self, node: n.Node) -> None:
        if isinstance(node, (n.Let, n.Binding, n.PrefixPattern)):
            self._definitions[self._scopes.var(node)] = node
        elif isinstance(node, n.For):
            self._items_of[self._scopes.var(node)] = node.iterable
        elif (call := self.builtin_call(node)) is not None:
            name, args, _ = call
            if name in HIGHER_ORDER and len(args) == 2 and isinstance(args[1], n.Lambda):
                self._items_of[self._scopes.var(args[1])] = args[0]

    def builtin_call(self, node: n.Node) -> tuple[str, tuple[n.Expr, ...], Effect] | None:
        """Return the name, arguments and effect of the builtin that `node` calls, if any."""
        if isinstance(node, n.Call) and (builtin := self._resolution.builtin(self._body, node)):
            return node.name, node.args, builtin.effects
        return None

    def _prefixes(self) -> Mapping[int, n.Node]:
        """Find the reads that start with `k[0] == w`, or with the same for a shard field.

        A `w` that is not a variable or a constant may fall back to a scan.
        """
        found = {}
        pipelines = pipelines_of(self._resolution.program)
        for read, stage in pipelines.of(self._body).applied_stages():
            source, first = pipelines.code.source(self._body, read), conjuncts(stage.condition)[0]
            types = tuple_key(source.slot[1]) if source else ()
            if (
                source
                and types
                and isinstance(first, Comparison)
                and first.op == "=="
                and is_shard_column(first.column, shard_fields(*source.slot))
            ):
                body, value, bound = first.operand
                plain = isinstance(value, n.Name | n.Int) or literal_string(value)
                is_own = body.root is self._body.root and self._scopes.var(value) not in bound
                if plain and is_own and self.has_type(value, types[0]):
                    found[id(read)] = value
        return found

    # --- Expressions ------------------------------------------------------------------------------

    def _known(self, node: n.Node, depth: int) -> Term | None:
        def terms(*nodes: n.Node) -> tuple[Term, ...]:
            return tuple(self.term(one, depth) for one in nodes)

        if id(node) in self.prefixes and getattr(node, "name", "") == "keys":
            return Term("list", "[{}]", (_tuple((*terms(self.prefixes[id(node)]), VARYING)),))
        if isinstance(node, n.Field | n.Method) and self._resolution.slot(self._body, node.target):
            return None
        match node:
            case n.Name():
                return self._variable(node, depth)
            case n.Int():
                return Term("constant", str(node.value), identity=str(node.value))
            case n.Str():
                return self._string(node, depth)
            case n.ListLit(items) if items:
                return _tuple(terms(*items))
            case n.Field(target, name):
                return Term("field", f"{{}}.{name}", terms(target))
            case n.Method(target, n.INDEX, (index,)):
                return _index(*terms(target, index))
            case n.Binary(op, left, right):
                return Term("operator", f"({{}} {op} {{}})", terms(left, right))
        call = self.builtin_call(node)
        if call is None or call[2] or not call[1]:
            return None
        return _applied(call[0], terms(*call[1]))

    def _variable(self, node: n.Name, depth: int) -> Term | None:
        var = self._scopes.var(node)
        if var is None or var.writes != 1 or var in self._copied:
            return None
        if var.origin == "param":
            return Term("param", var.name, (), self._scopes.function.variables.index(var))
        if var in self._items_of:
            items = self.term(self._items_of[var], depth)
            return items.parts[0] if items.kind == "list" else VARYING
        definition = self._definitions.get(var)
        if not isinstance(definition, n.Let):
            return None if definition is None else self.unknown(definition, var.name)
        found = self.term(definition.value, depth)
        is_own = found.kind == "unknown" and found.identity == id(definition.value)
        return found._replace(text=var.name) if is_own else found

    def _string(self, node: n.Str, depth: int) -> Term:
        if (literal := literal_string(node)) is not None:
            return Term("constant", expr_text(node), identity=literal)
        text, parts = "", []
        for part in self._scopes.parts(node):
            if isinstance(part, str):
                text += part.replace("{", "{{{{").replace("}", "}}}}")
            else:
                text += "{{{}}}"
                parts.append(self.term(part.expr or part, depth))
        return as_text(parts[0]) if text == "{{{}}}" else Term("string", f'"{text}"', tuple(parts))


def source_text(node: n.Node) -> str:
    """Return an expression or statement as it is written, shortened to fit into a message."""
    text = " ".join(node.span.source.text[node.span.start : node.span.end].split())
    return text if len(text) <= 40 else f"{text[:39]}…"


def _is_opaque(term: Term) -> bool:
    """Return whether a term varies, without a first component that may still be fixed."""
    return term.kind not in ("tuple", "list") and term.varies


def _arms(node: n.Node) -> dict[int, tuple[Hashable, int]]:
    """Return the children of which at most one runs. Several guards of a `match` may run."""
    if isinstance(node, n.If):
        return {id(node.then): (id(node), 0), id(node.otherwise): (id(node), 1)}
    arms = node.arms if isinstance(node, n.Match) else ()
    return {id(arm): (id(node), at) for at, arm in enumerate(arms) if arm.guard is None}


def _index(target: Term, index: Term) -> Term:
    if target.kind == "list":
        return target.parts[0]
    return first_component(target) if index == _ZERO else Term("index", "{}[{}]", (target, index))


def _applied(name: str, args: tuple[Term, ...]) -> Term | None:
    """Return the result of a pure builtin. A "list" has its typical item as its only part."""
    if args[0].kind == "list" and (items := items_of(name, len(args))) in (Items.SOME, Items.ONE):
        return args[0] if items is Items.SOME else args[0].parts[0]
    if name == "to_string" and len(args) == 1:
        return as_text(args[0])
    if name in HIGHER_ORDER or name in ("render", "render_each"):
        return None  # a lambda or a template may read memory
    return Term("call", f"{name}({', '.join('{}' for _ in args)})", args)
