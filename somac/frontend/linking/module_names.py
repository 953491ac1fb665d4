"""Resolves the top-level names of each file, and makes them unique in the program.

If orders.cell and posts.cell both declare `Draft`, later phases see `OrdersDraft` and `PostsDraft`.
See design/compiler.md.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter

from somart.core.values.scalars import SPELLINGS

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..base.spelling import nearest
from ..declarations.route_paths import PLACEHOLDER, PREFIX
from ..diagnostics import Diagnostic, Severity
from ..expansion.constants import constant_in_property
from ..imports import ContestedName, Imports, Reference, module_name
from ..program import REQUEST, sections
from ..syntax.shorthands import type_value

TYPE, CELL, VALUE, VARIANT, TEST = "type", "cell", "value", "variant", "test"
EXPORTED_AS = "exported_as"
"""The option with which a type or a cell chooses its unique name."""
_PROGRAM_WIDE = (REQUEST, "Claims", "Caller")  # these types mean something by their name
_RESERVED = (
    *_PROGRAM_WIDE,
    *SPELLINGS,
    "Any",
    "List",
    "Map",
    "File",
    "Form",
    "Html",
    "Patch",
    "Response",
)


@dataclass(eq=False)
class _Declaration:
    space: str
    name: str
    node: n.Node
    unique: str = ""  # the name in the loaded program, if it differs


def with_unique_names(
    modules: Sequence[n.Module], imports: Imports
) -> tuple[list[n.Module], list[Diagnostic]]:
    """Return the files with their names resolved, and the errors. Fills `imports.references`."""
    declared: dict[str, list[_Declaration]] = {}
    for module in modules:
        for declaration in _declarations(module):
            declared.setdefault(declaration.name, []).append(declaration)
    declarations = [*namesakes for namesakes in declared.values()]
    prefixed = [
        declaration
        for declaration in declarations
        if not _export_options(declaration.node)
        and _needs_another_name(declaration, declared[declaration.name], modules, imports)
    ]
    errors = list(_apply_export_options([x for x in declarations if x not in prefixed], modules))
    taken = {*declared, *(declaration.unique for declaration in declarations)}
    for declaration in prefixed:
        names = imports.names.setdefault(declaration.node.span.source, {})
        key = f"{declaration.space} {declaration.name}"
        # `soma eval` supplies the names, since the paths in a package differ.
        declaration.unique = names[key] = names.get(key) or _unused_name(declaration, taken)
    imports.contested += _contested(prefixed, declared)
    linker = _Linker(declared, imports)
    return [linker.module(module) for module in modules], errors + linker.errors


def needs_unique_names(modules: Sequence[n.Module]) -> bool:
    """Return whether `with_unique_names` has anything to do."""
    cells = (*module.cells for module in modules)
    return len(modules) > 1 or any(map(_export_options, cells))


def _export_options(node: n.Node) -> list[n.Annotation]:
    notes = node.annotations if isinstance(node, n.Cell) else ()
    return [note for note in notes if note.word == EXPORTED_AS]


def _apply_export_options(
    unprefixed: list[_Declaration], modules: Sequence[n.Module]
) -> Iterator[Diagnostic]:
    """Give the declarations the names that they have chosen, and yield the errors."""
    taken = {(x.space, x.name) for x in unprefixed if not _export_options(x.node)}
    for declaration in unprefixed:
        for option in _export_options(cell := declaration.node):
            assert isinstance(cell, n.Cell)
            name = " ".join(option.names)
            is_stored = declaration.space != TYPE and _is_stored_by_name(cell, modules)
            if declaration.unique or not re.fullmatch("[A-Z][A-Za-z0-9_]*", name):
                problem, fix = "it takes one capitalized name", f'write `{EXPORTED_AS}("Name")`'
            elif is_stored or cell.name in _PROGRAM_WIDE:
                problem, fix = f"'{cell.name}' always keeps its name", "remove the option"
            elif (declaration.space, name) in taken or name in _RESERVED:
                problem, fix = f"the name '{name}' is already in use", "choose another"
            else:
                declaration.unique = name
                taken.add((declaration.space, name))
                continue
            message = f"invalid `{EXPORTED_AS}`: {problem}"
            yield Diagnostic("E435", Severity.ERROR, message, option.span, fix=fix)


def _contested(
    prefixed: list[_Declaration], declared: dict[str, list[_Declaration]]
) -> Iterator[ContestedName]:
    """Yield the cells and types whose name with the prefix of their file is also another's."""
    claims: dict[str, list[_Declaration]] = {}
    for declaration in prefixed:
        claims.setdefault(_unused_name(declaration, {declaration.name}), []).append(declaration)
    for name, claimants in claims.items():
        for claimant in claimants:
            rivals = [x for x in (*claimants, *declared.get(name, ())) if x is not claimant]
            if rivals and isinstance(claimant.node, n.Cell):
                yield ContestedName(claimant.node, claimant.unique, rivals[0].node.span.source)


def _declarations(module: n.Module) -> Iterator[_Declaration]:
    for cell in module.cells:
        yield _Declaration(CELL if cell.kind == "cell" else cell.kind, cell.name, cell)
        for block in sections(cell, n.Variants):
            yield from (_Declaration(VARIANT, variant.name, variant) for variant in block.variants)
    yield from (_Declaration(TYPE, alias.name, alias) for alias in module.aliases)
    yield from (_Declaration(VALUE, const.name, const) for const in module.consts)
    yield from (_Declaration(VALUE, setting.field.name, setting) for setting in module.settings)


def _needs_another_name(
    declared: _Declaration,
    namesakes: list[_Declaration],
    modules: Sequence[n.Module],
    imports: Imports,
) -> bool:
    """Return whether a name is taken elsewhere and can change. `check` reports other clashes."""
    node, source = declared.node, declared.node.span.source
    rivals = [one for one in namesakes if one.space == declared.space and one is not declared]
    if any(rival.node.span.source is source for rival in rivals):
        return False
    if isinstance(node, n.Const):  # no variable, slot or variant may have its name either
        is_shared = any(one.node.span.source is not source for one in namesakes)
        return is_shared or source in imports.libraries
    if source not in imports.libraries:  # a dependency does not change the project's OpenAPI
        rivals = [one for one in rivals if one.node.span.source not in imports.libraries]
    if not rivals or declared.name in _PROGRAM_WIDE:
        return False
    if declared.space == CELL and isinstance(node, n.Cell):
        return not _is_stored_by_name(node, modules)
    return declared.space in (TYPE, TEST)


def _is_stored_by_name(cell: n.Cell, modules: Sequence[n.Module]) -> bool:
    """Return whether data, ids, jobs or a `delegate` may depend on the name of a cell."""
    if not all(isinstance(section, n.Handler | n.Const | n.Face) for section in cell.sections):
        return True
    if sections(cell, n.Workflow):
        return True
    handlers = "|".join(handler.name for handler in sections(cell, n.Handler))
    by_name = re.compile(rf'\blater\s+(?:\w+\.)?(?:{handlers})\b|\bdelegate\(\s*"{cell.name}"')
    return "next_id" in cell.span.text or any(by_name.search(one.span.text) for one in modules)


def _unused_name(declared: _Declaration, taken: set[str]) -> str:
    """Prefix a name with that of its file, and with those of its directories until it is free."""
    name, path = declared.name, declared.node.span.source.path.removesuffix(".cell")
    parts = re.split(r"[/\\]", path)
    while name in taken:
        words = re.findall("[A-Za-z][A-Za-z0-9]*", parts.pop() if parts else "Other")
        name = "".join(word[0].upper() + word[1:] for word in words) + name
    taken.add(name)
    return name


class _Linker:
    """Rewrites each use of a top-level name to the unique name of its declaration."""

    def __init__(self, declared: dict[str, list[_Declaration]], imports: Imports) -> None:
        self._declared = declared
        self._imports = imports
        self._unique = {d.node.span: d.unique for ds in declared.values() for d in ds if d.unique}
        self.errors: list[Diagnostic] = []
        # These describe the item or section that is being rewritten.
        self._local: set[str] = set()  # constants of the cell, and type parameters
        self._variables: set[str] = set()
        self._members: dict[int, str] = {}  # the name after the dot that follows a node
        self._in_test = False

    def module(self, module: n.Module) -> n.Module:
        return replace(
            module,
            cells=tuple(map(self._cell, module.cells)),
            consts=tuple(map(self._item, module.consts)),
            tests=tuple(map(self._item, module.tests)),
            settings=tuple(map(self._item, module.settings)),
            aliases=tuple(map(self._item, module.aliases)),
        )

    def _cell(self, cell: n.Cell) -> n.Cell:
        local = [*cell.type_params, *(const.name for const in sections(cell, n.Const))]
        linked = tuple(self._item(section, local, cell.kind == TEST) for section in cell.sections)
        header = n.Unit(span=cell.name_span)
        options = tuple(
            (key, self._path(self._name(text, header, VALUE), header) if key == PREFIX else text)
            for key, text in cell.options
        )
        name, was = self._unique.get(cell.span, cell.name), cell.was
        if name != cell.name and cell.kind == TYPE:  # stored values do not depend on the file
            was = was or n.Was(cell.name, span=cell.name_span)
        notes = tuple(note for note in cell.annotations if note.word != EXPORTED_AS)
        cell = replace(cell, annotations=notes)
        return replace(cell, name=name, sections=linked, options=options, was=was)

    def _item[N: n.Node](self, item: N, local: Sequence[str] = (), in_test: bool = False) -> N:
        nodes = list(walk(item))
        inner = (node.name for node in nodes[1:] if isinstance(node, (n.Const, n.Cell)))
        self._local = {*local, *inner, *getattr(item, "type_params", ())}
        self._variables = {*bound_names(node) for node in nodes}
        self._members = {id(x.target): x.name for x in nodes if isinstance(x, (n.Field, n.Method))}
        self._in_test = in_test or isinstance(item, n.Test)
        return rewrite(item, self._node, nodes)

    def _node(self, node: n.Node) -> n.Node:
        match node:
            case n.Name(name) if name in self._declared and name not in self._variables:
                return _named(node, self._name(name, node, *self._spaces(node)))
            case n.Field(n.Name(owner), name) | n.Method(n.Name(owner), name) if name[0].isupper():
                if owner not in self._variables and (unique := self._qualified(owner, name, node)):
                    if isinstance(node, n.Method):
                        return n.Call(unique, node.args, span=node.span)
                    return n.Name(unique, span=node.span)
            case n.TypeRef(name):
                return _named(node, self._in_module(name, node) or self._name(name, node, TYPE))
            case n.Record(name) if unique := self._in_module(name, node):
                return _named(node, unique)
            case n.VariantPattern(name, str(owner)) if owner[0].islower():
                if unique := self._in_module(f"{owner}.{name}", node):
                    owner, _, name = unique.rpartition(".")
                    return replace(node, name=name, type_name=owner or None)
            case n.Record(name) | n.Call(name) | n.Later(name) if name[0].isupper():
                owner, dot, member = name.partition(".")
                spaces = [CELL] if isinstance(node, n.Later) else [VARIANT, TYPE][bool(dot) :]
                return _named(node, self._name(owner, node, *spaces) + dot + member)
            case n.VariantPattern(type_name=str(owner)):
                return replace(node, type_name=self._name(owner, node, TYPE))
            case n.VariantPattern(name):
                return _named(node, self._name(name, node, VALUE, VARIANT))
            case n.Machine(type=str(name)):
                return replace(node, type=self._name(name, node, TYPE))
            case n.Str(type=n.TypeRef() as ref):
                return type_value(ref)
            case n.Route(_, path) if (linked := self._path(path, node)) != path:
                return replace(node, path=linked)
            case n.Property(_, (_, *_) as args):
                return replace(node, args=tuple(map(self._argument, args)))
            case n.Const(name) | n.Alias(name):
                return _named(node, self._unique.get(node.span, name))
        return node

    def _spaces(self, node: n.Name) -> tuple[str, ...]:
        """Return what a name in an expression can be. A type and a cell may share theirs."""
        member = self._members.get(id(node))
        if member is None:
            return VALUE, VARIANT, TYPE
        if all(declaration.space == TEST for declaration in self._declared[node.name]):
            return (TEST,)  # a test cell often has the name of what it tests, and must not hide it
        is_variant = any(one.space == VARIANT for one in self._declared.get(member, ()))
        return (TYPE, CELL, VALUE) if is_variant else (VALUE, CELL, TYPE)

    def _argument(self, argument: n.Literal) -> n.Literal:
        name = constant_in_property(argument)
        unique = name and self._name(name, argument, VALUE)
        return n.Str(unique, span=argument.span) if unique and unique != name else argument

    def _path(self, path: str, use: n.Node) -> str:
        return PLACEHOLDER.sub(lambda match: f"{{{self._name(match[1], use, VALUE)}}}", path)

    def _name(self, name: str, use: n.Node, *spaces: str) -> str:
        """Return the unique name of the nearest declaration. Earlier `spaces` win a tie."""
        candidates = [one for one in self._declared.get(name, ()) if one.space in spaces]
        if not candidates or name in self._local:
            return name
        reachable = self._imports.nearest(use, candidates, attrgetter("node"))
        if not reachable:
            if not candidates[0].unique:  # later phases would find it
                message = f"'{name}' is declared in {_file(candidates[0])}, which is not imported"
                self._report(message, use, "import that file with `use`")
            return name
        space = min((one.space for one in reachable), key=spaces.index)
        return self._chosen([one for one in reachable if one.space == space], use)

    def _in_module(self, dotted: str, use: n.Node) -> str | None:
        """Resolve `orders.Draft` or `orders.Status.Open`. Return None if it names no import."""
        module, *names = dotted.split(".")
        unique = self._qualified(module, names[0], use) if names else None
        return unique and ".".join((unique, *names[1:]))

    def _qualified(self, module: str, name: str, use: n.Node) -> str | None:
        """Return the unique name of `module.name`, or None if `module` is not an import."""
        files = self._imports.files[use.span.source].get(module)
        if not files or module in self._declared:
            return None
        candidates = [one for one in self._declared.get(name, ()) if one.node.span.source in files]
        if isinstance(use, n.TypeRef):
            candidates = [one for one in candidates if one.space == TYPE]
        if candidates and candidates[0].space == VARIANT and len(self._declared[name]) > 1:
            fix = f"name its type too: `{module}.Type.{name}`"
            self._report(f"several declarations are named '{name}'", use, fix)
        if candidates:
            return self._chosen(candidates, use)
        if isinstance(use, n.TypeRef | n.Record | n.VariantPattern):
            near = nearest(name, self._declared.keys() - {name})
            fix = f"write `{module}.{near}`" if near else "declare it there, or import its file"
            self._report(f"{files[0].path} does not declare '{name}'", use, fix)
        return None

    def _chosen(self, candidates: list[_Declaration], use: n.Node) -> str:
        first = candidates[0]
        files = list(dict.fromkeys(map(_file, candidates)))
        if len(files) > 1 and any(one.unique for one in candidates):
            message = f"'{first.name}' is ambiguous: it is declared in {' and '.join(files)}"
            example = f"{module_name(first.node.span.source)}.{first.name}"
            fix = f"import the file and write `{example}`; `use … as name` renames an import"
            self._report(message, use, fix)
        self._imports.references.append(Reference(use.span, first.name, first.node, self._in_test))
        return first.unique or first.name

    def _report(self, message: str, use: n.Node, fix: str) -> None:
        self.errors.append(Diagnostic("E035", Severity.ERROR, message, use.span, fix=fix))


def _file(declared: _Declaration) -> str:
    return declared.node.span.source.path


def _named(
    node: n.Name | n.TypeRef | n.Record | n.Call | n.Later | n.VariantPattern | n.Const | n.Alias,
    name: str,
) -> n.Node:
    return node if node.name == name else replace(node, name=name)
