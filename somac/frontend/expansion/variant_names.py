"""Gives each use of a variant, such as `Open` or `Status.Open`, its name in `Program.variants`."""

from dataclasses import replace

from .. import nodes as n
from ..ast_walk import rewrite
from ..base.spelling import nearest
from ..diagnostics import Diagnostic, Severity
from ..imports import module_name
from ..program import Program

_NAMED = n.Name | n.Call | n.Record | n.VariantPattern


class VariantNames:
    """Rewrites the variants of one program, and collects the `errors`."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._keys = {(one.type_name, one.decl.name): key for key, one in program.variants.items()}
        self._shared = {name for (_, name), key in self._keys.items() if key != name}
        self.errors: list[Diagnostic] = []

    def resolved(self) -> Program:
        """Return the program with all variants resolved."""
        return self._program.with_cells(tuple(map(self.resolve, self._program.cells)))

    def resolve[N: n.Node](self, root: N) -> N:
        """Return a cell or a constant with its variants resolved."""
        root = rewrite(root, self._in_context)
        return rewrite(root, self._by_file) if self._shared else root

    def _qualified(self, node: n.Node) -> n.Node:
        """Return the variant that a qualified name stands for, or else `node`."""
        match node:
            case n.Field(n.Name(owner), name) if key := self._key(owner, name, node):
                return n.Name(key, span=node.span)
            case n.Method(n.Name(owner), name, args) if key := self._key(owner, name, node):
                return n.Call(key, args, span=node.span)
            case n.Record(name) if "." in name:
                owner, _, plain = name.partition(".")
                if owner not in self._program.sums:
                    self._report(f"'{owner}' is not a type with variants", node, f"write `{plain}`")
                return replace(node, name=self._key(owner, plain, node) or plain)
            case n.VariantPattern(name, str(owner)) if name in self._shared:
                return replace(node, name=self._key(owner, name, node) or name)
        return node

    def _in_context(self, node: n.Node) -> n.Node:
        """Also resolve a shared name whose type follows from a declaration or the other arms."""
        match node:
            case n.Param(type=declared, default=n.Name(name) as value) if name in self._shared:
                key = self._keys.get((declared.name, name), name)
                return replace(node, default=replace(value, name=key))
            case n.Match(arms=arms) if self._shared:
                named = [p for arm in arms for p in arm.patterns if isinstance(p, n.VariantPattern)]
                owners = [set(self._owners(pattern.name)) for pattern in named]
                if owners and len(common := set.intersection(*owners)) == 1:
                    return replace(node, arms=tuple(self._arm(arm, *common) for arm in arms))
        return self._qualified(node)

    def _arm(self, arm: n.Arm, owner: str) -> n.Arm:
        patterns = (
            (
                replace(one, name=self._keys[owner, one.name], type_name=owner)
                if isinstance(one, n.VariantPattern) and one.name in self._shared
                else one
            )
            for one in arm.patterns
        )
        return replace(arm, patterns=tuple(patterns))

    def _owners(self, name: str) -> list[str]:
        return [owner for (owner, plain), key in self._keys.items() if name in (plain, key)]

    def _key(self, owner: str, name: str, node: n.Node) -> str | None:
        program = self._program
        variants = program.sums.get(owner)
        is_only_a_type = owner not in program.cells_by_name and owner not in program.variants
        if variants and name not in variants and is_only_a_type and name[0].isupper():
            near = nearest(name, variants)
            fix = f"write `{owner}.{near}`" if near else f"use one of {', '.join(variants)}"
            self._report(f"'{owner}' has no variant '{name}'", node, fix)
        return self._keys.get((owner, name))

    def _by_file(self, node: n.Node) -> n.Node:
        """Resolve a shared name to the type in its file or an import, if there is only one."""
        if not (isinstance(node, _NAMED) and node.name in self._shared):
            return node
        program, names = self._program, self._owners(node.name)
        types = [cell for cell in program.all_cells if cell.kind == "type" and cell.name in names]
        types = program.imports.nearest(node, types, lambda cell: cell) or types
        if len(types) == 1:
            return replace(node, name=self._keys[types[0].name, node.name])
        owners = [cell.name_span.text for cell in types]
        if len(set(owners)) < len(owners):
            owners = [f"{module_name(cell.span.source)}.{cell.name_span.text}" for cell in types]
        message = f"variant '{node.name}' is ambiguous: it is declared in {', '.join(owners)}"
        choices = " or ".join(f"`{owner}.{node.name}`" for owner in owners)
        self._report(message, node, f"write {choices}")
        return node

    def _report(self, message: str, node: n.Node, fix: str) -> None:
        self.errors.append(Diagnostic("E050", Severity.ERROR, message, node.span, fix=fix))


def with_omitted_fields(program: Program) -> Program:
    """Return the program with `()` for each optional field that a variant's literal omits."""
    optionals = {
        name: [field for field, declared in info.decl.fields if declared.optional]
        for name, info in program.variants.items()
    }

    def completed(node: n.Node) -> n.Node:
        if not isinstance(node, n.Record):
            return node
        omitted = [
            field for field in optionals.get(node.name, ()) if field not in dict(node.fields)
        ]
        added = ((field, n.Unit(span=node.span)) for field in omitted)
        return replace(node, fields=(*node.fields, *added)) if omitted else node

    if not any(optionals.values()):
        return program
    return program.with_cells(tuple(rewrite(cell, completed) for cell in program.cells))
