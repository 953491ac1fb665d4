"""Adds the commands that built packages have too (`somart/operator_commands`) to `soma`."""

import inspect
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated, Any

import typer

from somart.operator_commands.commands import COMMANDS, GROUPS, Launcher, OperatorCommand
from somart.operator_commands.parameters import Parameter

from .options import Command, declaration, usage_errors
lazy from .run_commands.repl import has_open_bracket

_TYPES = {"string": str | None, "path": Path | None, "list": list[str] | None, "flag": bool}


def add_operator_commands(app: typer.Typer) -> None:
    """Declare each command of the runtime's table, and its group."""
    groups = {"": app}
    for name, description in GROUPS.items():
        groups[name] = typer.Typer(no_args_is_help=True, help=description)
        app.add_typer(groups[name], name=name)
    for command in COMMANDS:
        group, _, name = command.words.rpartition(" ")
        groups[group].command(name, help=command.help)(_function_of(command))


def _function_of(command: OperatorCommand) -> Command:
    """Return a function with the signature from which Typer reads a command's parameters."""

    def run(**values: Any) -> None:
        with usage_errors():
            code = command.run(SimpleNamespace(**values), Launcher("soma", _has_open_bracket))
        raise typer.Exit(code)

    parameters = [_in_signature(parameter) for parameter in command.parameters]
    vars(run)["__signature__"] = inspect.Signature(parameters)
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return run


def _in_signature(parameter: Parameter) -> inspect.Parameter:
    default: object = False if parameter.form == "flag" else None
    return inspect.Parameter(
        parameter.name,
        inspect.Parameter.KEYWORD_ONLY,
        default=inspect.Parameter.empty if parameter.is_required else default,
        annotation=Annotated[_TYPES[parameter.form], declaration(parameter)],
    )


def _has_open_bracket(text: str) -> bool:
    """Return whether input is unfinished. Passing the function itself would import the compiler."""
    return has_open_bracket(text)
