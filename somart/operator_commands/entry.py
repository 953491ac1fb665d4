"""The operator's commands of a built package, parsed by argparse: `python -m app backup …`."""

import re
import sys
from argparse import ArgumentParser, RawDescriptionHelpFormatter
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NoReturn

from ..core import parts
from ..core.errors import SomaError
from .commands import COMMANDS, GROUPS, Launcher, OperatorCommand
from .parameters import Parameter, UsageError
from .terminal import INTERRUPTED, broken_pipe_exit_code, prepare_streams, print_error

_SECRET_HINT = "pass --secret-file with the file that the node has as --cluster-secret-file"
"""A command in a node's container does not inherit the node's options."""

_STRING_OR_COMMENT = re.compile(r'"""[\s\S]*?"""|"(?:\\.|[^"\\])*"|//.*|/\*[\s\S]*?\*/')


def run_command(package: str, argv: Sequence[str]) -> int:
    """Run the command that `argv` begins with. Return 0, 1 on failure, or 2 on a usage error."""
    prepare_streams()
    try:
        code = _run(Launcher(f"python -m {package}", _has_open_bracket, _SECRET_HINT), argv)
        sys.stdout.flush()
    except SystemExit as leaving:  # argparse has already printed the reason
        return leaving.code if isinstance(leaving.code, int) else 2
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        return broken_pipe_exit_code()
    except SomaError as error:
        print_error(str(error))
        return 1
    return code


def _run(launcher: Launcher, argv: Sequence[str]) -> int:
    length = 2 if argv[0] in GROUPS else 1
    words = " ".join(argv[:length])
    command = next((command for command in COMMANDS if command.words == words), None)
    if command is None:
        _explain_group(launcher.prog, argv)
    parser = _parser_of(launcher.prog, command)
    # Options may precede an optional argument, as in `eval HOST:PORT --write CODE`.
    given = parser.parse_intermixed_args(argv[length:])
    if words == "eval":
        parts.load("data_commands")  # its error says how to build a package that can evaluate
    try:
        return command.run(SimpleNamespace(**vars(given)), launcher)
    except UsageError as error:
        parser.error(f"{error.option}: {error}" if error.option else str(error))


def _explain_group(prog: str, argv: Sequence[str]) -> NoReturn:
    """Exit with the list of a group's commands, as the response to `--help` or to a mistake."""
    group = argv[0]
    members = [command for command in COMMANDS if command.words.startswith(f"{group} ")]
    lines = [f"  {command.words.split()[1]:10}{command.help}" for command in members]
    parser = ArgumentParser(
        f"{prog} {group}",
        usage="%(prog)s COMMAND HOST:PORT [options]",
        description="\n".join([GROUPS[group], "", "commands:", *lines]),
        formatter_class=RawDescriptionHelpFormatter,
    )
    parser.parse_known_args(argv[1:])  # exits if it has `--help`
    names = ", ".join(command.words.split()[1] for command in members)
    parser.error(f"expected one of these commands: {names}")


def _parser_of(prog: str, command: OperatorCommand) -> ArgumentParser:
    parser = ArgumentParser(f"{prog} {command.words}", description=command.help, allow_abbrev=False)
    for parameter in command.parameters:
        settings = _settings_of(parameter)
        description = parameter.help.replace("`soma ", f"`{prog} ")
        parser.add_argument(*parameter.flags or [parameter.name], help=description, **settings)
    return parser


def _settings_of(parameter: Parameter) -> dict[str, Any]:
    if not parameter.flags:
        return {"metavar": parameter.metavar, "nargs": None if parameter.is_required else "?"}
    if parameter.form == "flag":
        return {"dest": parameter.name, "action": "store_true"}
    return {
        "dest": parameter.name,
        "metavar": parameter.metavar,
        "required": parameter.is_required,
        "action": "append" if parameter.form == "list" else "store",
        "type": Path if parameter.form == "path" else str,
    }


def _has_open_bracket(text: str) -> bool:
    """Count brackets without the compiler's lexer. An empty line always ends the input."""
    code = _STRING_OR_COMMENT.sub("", text)
    return sum(map(code.count, "([{")) > sum(map(code.count, ")]}"))
