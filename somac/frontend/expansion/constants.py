"""Constants: validates `const` declarations and replaces each use with a copy of the value."""

from collections.abc import Iterable
from copy import replace

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..base import limits
from ..catalogue.builtins import BUILTINS, builtin_named
from ..diagnostics import Diagnostic, Severity
from ..program import Program, sections
from ..syntax.foreign_syntax import library_hint
from ..syntax.pipes import pipe_as_call
from ..syntax.regex_patterns import with_literal_pattern
from ..syntax.shorthands import list_with_spread
from .builtin_names import hides_handlers

_SCALARS = n.Int | n.Float | n.Bool | n.Duration | n.Percent
_NOT_CONSTANT = n.Lambda | n.Block | n.Match | n.Try | n.Propagate | n.NamedArgument


class Constants:
    """The constants of a program. `module_names.py` has made the top-level names unique."""

    def __init__(self, program: Program, top: tuple[n.Const, ...]) -> None:
        self.program = program
        self.errors: list[Diagnostic] = []
        self._scopes: dict[int, ConstantScope] = {}
        outermost = ConstantScope(self, top, None)
        for cell in program.cells:
            self._declare(cell, outermost)
        for scope in (outermost, *self._scopes.values()):
            for name in scope.declared:
                scope.value(name)

    def _declare(self, cell: n.Cell, outer: ConstantScope) -> None:
        scope = self._scopes[id(cell)] = ConstantScope(self, sections(cell, n.Const), outer)
        for interior in sections(cell, n.Interior):
            for child in interior.cells:
                self._declare(child, scope)

    def scope(self, cell: n.Cell) -> ConstantScope:
        return self._scopes[id(cell)]

    def report(self, code: str, message: str, node: n.Node, fix: str) -> None:
        if len(self.errors) < limits.DIAGNOSTICS:
            self.errors.append(Diagnostic(code, Severity.ERROR, message, node.site, fix=fix))


class ConstantScope:
    """The constants that are visible in one cell, or at the top level."""

    def __init__(
        self, constants: Constants, declared: Iterable[n.Const], outer: ConstantScope | None
    ) -> None:
        self.constants = constants
        self.program = program = constants.program
        self.outer = outer
        self.declared: dict[str, n.Const] = {}
        self._values: dict[str, n.Expr] = {}
        self._open: set[str] = set()  # the constants that are being expanded
        taken = (
            ("another constant", self.declared),
            ("a slot", program.slots),
            ("a variant", program.variants),
            ("a cell", program.cells_by_name),
        )
        for const in declared:
            for what, names in taken:
                if const.name in names:
                    message = f"constant '{const.name}' has the name of {what}"
                    constants.report("E025", message, const, "rename one of them")
            self.declared[const.name] = const

    def has(self, name: str) -> bool:
        return self._owner(name) is not None

    def _owner(self, name: str) -> ConstantScope | None:
        if name in self.declared:
            return self
        return None if self.outer is None else self.outer._owner(name)

    # --- Uses -------------------------------------------------------------------------------------

    def check_variables(self, nodes: Iterable[n.Node]) -> None:
        """Report the variables that have the name of a constant."""
        for node in nodes:
            for name in filter(self._owner, bound_names(node)):
                message = f"'{name}' is a constant and cannot be assigned or redeclared"
                self.constants.report("E025", message, node, "use another name for the variable")

    def substitute(self, node: n.Node) -> n.Node:
        """Return the value of the constant that `node` names, or else `node`."""
        if isinstance(node, n.Property):
            return replace(node, args=tuple(self._property_argument(a) for a in node.args))
        if not isinstance(node, (n.Name, n.VariantPattern, n.Record)):
            return node
        value = self._copy(node.name, node)
        if value is None or isinstance(node, n.Name):
            return value or node
        if isinstance(node, n.Record):
            message = f"'{node.name}' is a constant, but the `{{` after it starts a record"
            self.constants.report("E025", message, node, f"write `({node.name})`")
        elif node.shape == "unit" and (literal := _literal(value)) is not None:
            return n.LiteralPattern(literal, span=node.span)
        else:
            message = f"constant '{node.name}' is not a literal and cannot be a pattern"
            self.constants.report("E025", message, node, f"write `x if x == {node.name}`")
        return node

    def qualified(self, node: n.Field) -> n.Node:
        """Return the value of `Cell.NAME` if that is a constant, or else `node`."""
        cells = self.program.qualifiers
        if not (isinstance(node.target, n.Name) and node.target.name in cells):
            return node
        scope = self.constants.scope(cells[node.target.name])
        return (scope._copy(node.name, node) if node.name in scope.declared else None) or node

    def _property_argument(self, argument: n.Literal) -> n.Literal:
        """Substitute in `capacity(MAX)`."""
        written, name = argument.span.text, constant_in_property(argument)
        value = self._copy(name, argument) if name else None
        literal = None if value is None else _literal(value)
        if value is not None and literal is None:
            message = f"constant '{written}' is not a literal and cannot be used in a property"
            self.constants.report("E025", message, argument, "write the value as one literal")
        return literal or argument

    def _copy(self, name: str, use: n.Node) -> n.Expr | None:
        """Return new nodes for a constant's value, since analyses identify nodes by their id."""
        owner = self._owner(name)
        if owner is None:
            return None
        return rewrite(owner.value(name), lambda node: replace(node, span=use.span))

    # --- Declarations -----------------------------------------------------------------------------

    def value(self, name: str) -> n.Expr:
        """Return the value of a constant of this scope, with other constants expanded."""
        if name not in self._values:
            const = self.declared[name]
            if name in self._open:
                return self._invalid(const, const, "is defined in terms of itself")
            if len(self._open) >= limits.CONSTANT_DEPTH:
                reason = f"is nested in more than {limits.CONSTANT_DEPTH} others"
                return self._invalid(const, const, reason)
            self._open.add(name)
            self._values[name] = self._validated(const, rewrite(const.value, self.expand))
            self._open.remove(name)
        return self._values[name]

    def expand(self, node: n.Node) -> n.Node:
        """Return a node of a constant or a default, or the value that it names."""
        node = list_with_spread(node)
        if isinstance(node, n.Call):
            return with_literal_pattern(node)
        return self.qualified(node) if isinstance(node, n.Field) else self.substitute(node)

    def _validated(self, const: n.Const, value: n.Expr) -> n.Expr:
        if sum(1 for _ in walk(value)) > limits.CONSTANT_NODES:
            return self._invalid(const, const, f"has more than {limits.CONSTANT_NODES} parts")
        for node in walk(rewrite(value, pipe_as_call)):
            if (reason := constant_problem(node, self.program)) is not None:
                return self._invalid(const, node, reason)
        return value

    def _invalid(self, const: n.Const, node: n.Node, reason: str) -> n.Expr:
        fix = "compute the value in a handler, and call the handler"
        name = node.name if isinstance(node, n.Call) else ""
        is_undefined = name not in self.program.handlers and (name == "map" or name not in BUILTINS)
        if is_undefined and (hint := library_hint(f"call.{name}", name)):
            fix = f"{hint.message}; for example, `{hint.example}`"
        self.constants.report("E026", f"constant '{const.name}' {reason}", node, fix)
        return n.Unit(span=const.span)


def constant_problem(node: n.Node, program: Program) -> str | None:
    """Return why `node` cannot be part of a constant, or None."""
    if isinstance(node, _NOT_CONSTANT):
        return "must consist of literals, operators, constants and pure builtins"
    if not isinstance(node, n.Name | n.Call) or node.name in program.variants:
        return None
    if isinstance(node, n.Name):
        return f"uses '{node.name}', which is not a constant"
    builtin = builtin_named(node.name)
    if builtin is None or builtin.effects or builtin.lambda_only:
        return f"calls '{node.name}', which is not a pure builtin"
    if node.name in program.handlers and not hides_handlers(program, node.name):
        return f"calls '{node.name}', which is a handler"
    return None


def constant_in_property(argument: n.Literal) -> str | None:
    """Return the `MAX` of `capacity(MAX)`. Lowercase words there are fields and policies."""
    is_name = argument.span.text[:1].isupper()
    return argument.value if is_name and isinstance(argument, n.Str) else None


def _literal(value: n.Expr) -> n.Literal | None:
    if isinstance(value, n.Str):
        return None if any(isinstance(part, n.Hole) for part in value.parts) else value
    return value if isinstance(value, _SCALARS) else None
