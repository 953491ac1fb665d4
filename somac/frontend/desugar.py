"""Rewrites the syntax whose meaning depends on the whole program, so later phases never see it.

Constants become their values, `Users.find(id)` becomes a call, and `slot[key]` becomes a slot
operation. Test blocks get a cell, and record literals the defaults of their omitted fields.
The conversions of migrations become handlers.
The formatter works on single files before this step, and so keeps what was written.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from . import nodes as n
from .ast_walk import bound_names, rewrite, walk
from .builtins import BUILTINS, TEST_REQUEST
from .constants import Constants, ConstantScope
from .derived_records import with_derived_records
from .diagnostics import Diagnostic
from .editions import bind_tightly
from .migrations import with_conversion_handlers
from .program import Program, handlers_of, slots_of
from .source import Span
from .variant_names import VariantNames

_SUGAR = re.compile(r"\bconst\b|\btest\s*\"|\S\[|\bfrom_csv\b|\bregex_")


def desugar(program: Program, modules: Sequence[n.Module]) -> tuple[Program, list[Diagnostic]]:
    """Return the program without sugar, and the errors."""
    for module in modules:
        if module.tests:
            program = program.with_cells((*program.cells, _test_cell(program, module.tests)))
    if any("migrate" in source.text for source in program.sources):
        program = program.with_cells(tuple(map(with_conversion_handlers, program.cells)))
    cells = "|".join(re.escape(cell.name) for cell in program.all_cells)
    qualified = re.compile(rf"\b(?:{cells})\s*[./]")
    sugared = any(_SUGAR.search(s.text) or qualified.search(s.text) for s in program.sources)
    errors: list[Diagnostic] = []
    if sugared or program.edition is not None:
        program, errors = _with_names_resolved(program, modules)
    program, invalid = with_derived_records(program)
    return with_defaults(program), errors + invalid


def _with_names_resolved(
    program: Program, modules: Sequence[n.Module]
) -> tuple[Program, list[Diagnostic]]:
    variants = VariantNames(program)
    top = tuple(rewrite(const, variants.qualified) for module in modules for const in module.consts)
    program = variants.resolved() if program.sums else program
    constants = Constants(program, top)
    rewritten = tuple(_cell(program, constants, cell) for cell in program.cells)
    return program.with_cells(rewritten), variants.errors or constants.errors


def _test_cell(program: Program, tests: tuple[n.Test, ...]) -> n.Cell:
    """Return a test cell for the top-level tests of one file."""
    name, taken = "Tests", {cell.name for cell in program.all_cells}
    while name in taken:
        name += "_"
    first = tests[0].span
    word = Span(first.source, first.start, first.start + len("test"))
    whole = Span(first.source, first.start, tests[-1].span.end)
    return n.Cell("test", name, tests, name_span=word, span=whole)


def _cell(program: Program, constants: Constants, cell: n.Cell) -> n.Cell:
    rewriter = _CellRewriter(program, cell, constants.scope(cell))
    found: list[n.Section] = []
    for section in cell.sections:
        if isinstance(section, n.Interior):
            inner = tuple(_cell(program, constants, child) for child in section.cells)
            found.append(replace(section, cells=inner))
        elif not isinstance(section, n.Const):
            found.append(rewriter.section(section))
    return replace(cell, sections=tuple(found))


class _CellRewriter:
    """Rewrites the sections of one cell."""

    def __init__(self, program: Program, cell: n.Cell, constants: ConstantScope) -> None:
        self.program = program
        self.cell = cell
        self.constants = constants
        self.slots = slots_of(cell)
        self.variables: dict[str, int] = {}  # the offset from which a name may be a variable
        self.native = False

    def section(self, section: n.Section) -> n.Section:
        nodes = list(walk(section))
        self.variables = {}
        for node in nodes:
            start = {n.Let: node.span.end, n.Assign: 0}.get(type(node), node.span.start)
            for name in bound_names(node):
                self.variables[name] = min(start, self.variables.get(name, start))
        self.native = isinstance(section, n.Handler) and "native" in section.annotations
        self.constants.check_variables(nodes)
        section = rewrite(section, self._node, nodes)
        return self._with_requests(section) if isinstance(section, n.Test) else section

    def _with_requests(self, test: n.Test) -> n.Test:
        """Supply the `Request` arguments of the handlers that a test calls, as a node does."""
        piped = {node.right.span for node in walk(test) if isinstance(node, n.Pipe)}

        def supply(node: n.Node) -> n.Node:
            handler = self._handler(node.name) if isinstance(node, n.Call) else None
            missing = set(self.program.requests(handler)) if handler else set()
            if not (isinstance(node, n.Call) and handler and missing):
                return node
            args = list(node.args)
            for index, param in enumerate(handler.params[node.span in piped :]):
                if param.name in missing:
                    missing.remove(param.name)
                    args.insert(index, n.Call(TEST_REQUEST, (), span=node.span))
                elif missing and index == len(args) and param.may_be_missing:
                    args.append(replace(param.default or n.Unit(), span=node.span))
            return replace(node, args=tuple(args))

        return rewrite(test, supply)

    def _handler(self, name: str) -> n.Handler | None:
        qualifier, _, plain = name.rpartition(".")
        builtin = BUILTINS.get(name)
        if builtin is not None and not (builtin.late or builtin.lambda_only):
            return None
        own = handlers_of(self.program.cells_by_name.get(qualifier, self.cell)).get(plain)
        others = self.program.handlers.get(name)
        return own or (others[0][1] if others else None)

    def _node(self, node: n.Node) -> n.Node:
        if isinstance(node, n.Method):
            if node.name == n.INDEX:
                return self._index(node)
            return self._qualified(node, node.args)
        if isinstance(node, n.Call) and self._may_be_builtin(node):
            if node.name == "from_csv":
                return replace(node, args=tuple(map(self._row_type, node.args)))
            node = with_literal_pattern(node)
        if isinstance(node, n.Pipe) and isinstance(node.right, n.Field):
            return replace(node, right=self._qualified(node.right, ()))
        if isinstance(node, n.Field) and self._is_cell(node.target):
            return self.constants.qualified(node)
        if self.program.edition is not None and isinstance(node, n.Not):
            return bind_tightly(node)
        exact = self.program.edition is not None and not self.native
        if exact and isinstance(node, n.Assign) and node.op == "/=":
            quotient = n.Binary("/", n.Name(node.name, span=node.span), node.value, span=node.span)
            return n.Assign(node.name, "=", quotient, span=node.span)
        return self.constants.substitute(node)

    def _may_be_builtin(self, call: n.Call) -> bool:
        return not (self.native or call.name in self.program.handlers)

    def _row_type(self, arg: n.Expr) -> n.Expr:
        """Return the `Row` of `from_csv(file, Row)` as a string, and other arguments unchanged."""
        if not isinstance(arg, n.Name) or arg.name not in self.program.records:
            return arg
        if self._is_variable(arg) or arg.name in self.program.variants:
            return arg
        return n.Str(arg.name, (arg.name,), names_record=True, span=arg.span)

    def _is_variable(self, node: n.Name) -> bool:
        return self.variables.get(node.name, node.span.end) <= node.span.start

    def _slot(self, node: n.Expr) -> n.Slot | None:
        if not isinstance(node, n.Name) or self._is_variable(node):
            return None
        others = self.program.slots.get(node.name)
        return self.slots.get(node.name) or (others[0][1] if others else None)

    def _is_cell(self, node: n.Expr) -> bool:
        return (
            isinstance(node, n.Name)
            and node.name in self.program.cells_by_name
            and not self._is_variable(node)
            and node.name not in self.program.variants
            and self._slot(node) is None
        )

    def _qualified(self, node: n.Field | n.Method, args: tuple[n.Expr, ...]) -> n.Expr:
        if not (isinstance(node.target, n.Name) and self._is_cell(node.target)):
            return node
        return n.Call(f"{node.target.name}.{node.name}", args, span=node.span)

    def _index(self, node: n.Method) -> n.Expr:
        slot = self._slot(node.target)
        if slot is not None and slot.type.name == "List":
            return replace(node, target=n.Field(node.target, "list", span=node.target.span))
        if slot is not None:
            return replace(node, name="get")
        if self.native:
            return n.Call("nth", (node.target, *node.args), span=node.span)
        return node


# --- Defaults of record fields --------------------------------------------------------------------


def with_defaults(program: Program) -> Program:
    """Return the program with the omitted fields that have a default added to record literals."""
    defaults = {
        name: found
        for name, record in program.records.items()
        if (found := {one.name: one.default for one in record.fields if one.default is not None})
    }

    def complete(node: n.Node) -> n.Node:
        if not isinstance(node, n.Record) or node.name in program.variants:
            return node
        given = dict(node.fields)
        # Later phases tell nodes apart by identity, so each literal gets a copy.
        added = [
            (name, rewrite(value, replace))
            for name, value in defaults.get(node.name, {}).items()
            if name not in given
        ]
        return replace(node, fields=(*node.fields, *added)) if added else node

    if not defaults:
        return program
    return program.with_cells(tuple(rewrite(cell, complete) for cell in program.cells))


# --- Regular expressions --------------------------------------------------------------------------

_COUNT = re.compile(r"[0-9]+(?:,[0-9]*)?")
_TAKES_BRACES = ("\\p", "\\P", "\\x")


def with_literal_pattern(call: n.Call) -> n.Call:
    """Return a call of a `regex_…` builtin in whose pattern `{3}` and `\\p{Lu}` are plain text."""
    builtin = BUILTINS.get(call.name)
    if builtin is None or builtin.family != "regular expressions":
        return call
    at = 1 if len(call.args) >= builtin.min_args else 0  # after a pipe, the subject is missing
    pattern = call.args[at] if call.args else None
    if not isinstance(pattern, n.Str):
        return call
    parts: list[str | n.Hole] = []
    for part in pattern.parts:
        before = parts[-1] if parts and isinstance(parts[-1], str) else ""
        is_syntax = isinstance(part, n.Hole) and (
            _COUNT.fullmatch(part.text) or before.endswith(_TAKES_BRACES)
        )
        found = f"{{{part.text}}}" if isinstance(part, n.Hole) and is_syntax else part
        if before and isinstance(found, str):
            parts[-1] = before + found
        else:
            parts.append(found)
    literal = replace(pattern, parts=tuple(parts))
    return replace(call, args=(*call.args[:at], literal, *call.args[at + 1 :]))
