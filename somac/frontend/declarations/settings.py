"""Settings: collects their declarations, and turns each use into a call of a builtin.

That builtin has an effect, so no later phase can take a setting for its default.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..catalogue.builtins import SETTING
from ..diagnostics import Diagnostic, Severity
from ..program import Program
from ..syntax.printer import expr_text, type_text
from ..syntax.shorthands import type_value


def with_settings_cell(program: Program, modules: Sequence[n.Module]) -> Program:
    """Add a hidden cell for the settings, so that their types are treated like all others."""
    declared = tuple(*module.settings for module in modules)
    if not declared:
        return program
    cell = n.Cell(
        "type", "_soma_settings", declared, name_span=declared[0].span, span=declared[0].span
    )
    return program.with_cells((*program.cells, cell))


def with_setting_calls(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with calls in place of the uses of settings, and the errors."""
    settings = program.settings

    def call(node: n.Node) -> n.Node:
        if not isinstance(node, (n.Name, n.Assign)) or node.name not in settings:
            return node
        declared = rewrite(settings[node.name].field.type, replace)
        args = (
            n.Str(node.name, (node.name,), span=node.span),
            replace(type_value(declared), span=node.span),
        )
        if isinstance(node, n.Name):
            return n.Call(SETTING.name, args, span=node.span)
        return n.ExprStmt(n.Call(SETTING.name, (*args, node.value), span=node.span), span=node.span)

    errors = [*_undeclared(program), *(_misuses(program) if settings else ())]
    if settings:
        program = program.with_cells(tuple(rewrite(cell, call) for cell in program.cells))
    return program, errors


def setting_read(node: n.Node) -> str | None:
    """Return the name of the setting that `node` reads, if it is such a read."""
    match node:
        case n.Call(SETTING.name, (n.Str(name), _)):
            return name
    return None


def setting_text(setting: n.Setting) -> str:
    """Describe a setting on one line for an operator: `PAY_KEY: String (required, secret)`."""
    field = setting.field
    need = "optional" if field.type.optional else "required"
    need = need if field.default is None else f"default {expr_text(field.default)}"
    declared = type_text(replace(field.type, optional=False), constraints=True)
    secret = ", secret" if setting.secret else ""
    return " ".join(f"{field.name}: {declared} ({need}{secret})".split())


def _error(message: str, node: n.Node, fix: str) -> Diagnostic:
    return Diagnostic("E055", Severity.ERROR, message, node.span, fix=fix)


def _undeclared(program: Program) -> Iterator[Diagnostic]:
    parts = (*cell.sections for cell in program.cells if cell.kind == "test")
    for test in (part for part in parts if isinstance(part, n.Test | n.Handler)):
        for one in test.body.statements:
            if (
                isinstance(one, n.Assign)
                and one.name[0].isupper()
                and one.name not in program.settings
            ):
                yield _error(
                    f"'{one.name}' is not a setting", one, f"declare `setting {one.name}: …`"
                )


def _misuses(program: Program) -> Iterator[Diagnostic]:
    settings = program.settings
    constants = (one.name for m in program.modules for one in walk(m) if isinstance(one, n.Const))
    taken = {*constants, *program.slots, *program.variants, *(c.name for c in program.all_cells)}
    for node in (*walk(cell) for cell in program.cells):
        match node:
            case n.Setting(n.Param(name)) if not (name.isupper() and name[0].isalpha()):
                message = f"setting '{name}' must be in uppercase, like its environment variable"
                yield _error(message, node, f"write `{name.upper().lstrip('_')}`")
            case n.Setting(n.Param(name)) if name in taken or settings[name] is not node:
                yield _error(f"'{name}' is declared twice", node, "rename one of them")
            case n.Setting(n.Param(name, _, default), True) if default not in (None, n.Unit()):
                message = f"secret '{name}' has a default, which every build would contain"
                yield _error(message, node, "move the value to .env, or for tests to .env.test")
            case n.Record(name) if name in settings:
                message = f"'{name}' is a setting, but the `{{` after it starts a record"
                yield _error(message, node, f"write `({name})`")
            case n.VariantPattern(name=name) if name in settings:
                yield _error(
                    f"setting '{name}' cannot be a pattern", node, f"write `x if x == {name}`"
                )
            case n.Param(default=n.Name(name)) if name in settings:
                yield _error(
                    f"setting '{name}' cannot be a default",
                    node,
                    f"make it optional, and use `?? {name}`",
                )
            case n.Property(args=args) if any(one.span.text in settings for one in args):
                yield _error(f"`{node.name}` cannot depend on a setting", node, "use a `const`")
            case _ if not isinstance(node, n.Assign):
                for name in filter(settings.__contains__, bound_names(node)):
                    yield _error(
                        f"'{name}' is a setting", node, "use another name for the variable"
                    )
