"""Arguments and options that several commands share."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import StrEnum
from functools import partial, wraps
from inspect import Signature, signature
from pathlib import Path
from typing import Annotated, Any

import typer

from somart.operator_commands import parameters as common
from somart.operator_commands.bus_client import NodeEndpoint
from somart.operator_commands.parameters import Parameter, UsageError

from .shell_completion import cell_files, programs_or_handlers


class CoverageFormat(StrEnum):
    """The reports that coverage.py can write."""

    HTML = "html"
    XML = "xml"
    JSON = "json"
    LCOV = "lcov"


def declaration(parameter: Parameter) -> object:
    """Return Typer's declaration of a parameter that built packages have too."""
    declare = typer.Option if parameter.flags else typer.Argument
    return declare(*parameter.flags, metavar=parameter.metavar, help=parameter.help)


Json = Annotated[bool, declaration(common.JSON)]
BusAddress = Annotated[str, declaration(common.ADDRESS)]
SecretFile = Annotated[str | None, declaration(common.SECRET_FILE)]
TlsCert = Annotated[str | None, declaration(common.TLS_CERT)]
TlsKey = Annotated[str | None, declaration(common.TLS_KEY)]
TlsCa = Annotated[str | None, declaration(common.TLS_CA)]
Databases = Annotated[list[str] | None, declaration(common.DATABASES)]
DiscardRehearsal = Annotated[
    bool, typer.Option("--discard-rehearsal", help="With mirror: delete all jobs, runs and states.")
]
SkipMigrations = Annotated[
    bool, typer.Option("--skip-migrations", help="Accept an export that has had other migrations.")
]
KeyFile = Annotated[Path | None, declaration(common.KEY_FILE)]
User = Annotated[str | None, declaration(common.USER)]
Roles = Annotated[list[str] | None, declaration(common.ROLES)]
Claims = Annotated[str | None, declaration(common.CLAIMS)]
Anonymous = Annotated[bool, declaration(common.ANONYMOUS)]
HttpAddress = Annotated[str, typer.Argument(metavar="HOST:PORT", help="A node's address or URL.")]

_ENTRY = "The .cell file (in a project: the entry of soma.toml)."
_file = partial(typer.Argument, metavar="FILE", show_default=False, autocompletion=cell_files)
File = Annotated[str | None, _file(help=_ENTRY)]
Files = Annotated[list[str] | None, _file(metavar="FILE...")]
FileOrHandler = Annotated[str | None, _file(help=_ENTRY, autocompletion=programs_or_handlers)]

Command = Callable[..., None]
Connect = Callable[[str], NodeEndpoint]


@contextmanager
def usage_errors() -> Iterator[None]:
    """Let Typer report a UsageError of the block."""
    try:
        yield
    except UsageError as error:
        raise typer.BadParameter(str(error), param_hint=error.option) from None


def _connect(
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> Connect:
    return lambda address: NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca))


def _endpoint(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    database: Databases = None,
) -> NodeEndpoint:
    return NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca), database)


def _with_group(group: Callable[..., object], command: Command) -> Command:
    """Replace a command's first parameter by those of `group`, which computes its value.

    Typer has no option groups: it reads a command's options from its signature.
    """
    shared = signature(group, eval_str=True).parameters
    required = [one for one in shared.values() if one.default is one.empty]
    options = [one for one in shared.values() if one not in required]
    _, *own = signature(command, eval_str=True).parameters.values()

    @wraps(command)
    def expanded(**values: Any) -> None:
        command(group(**{name: values.pop(name) for name in shared}), **values)

    parameters = [*required, *own, *options]
    parameters.sort(key=lambda one: one.name == "json")  # `--json` is listed last
    vars(expanded)["__signature__"] = Signature(parameters)
    expanded.__annotations__ = {one.name: one.annotation for one in parameters}
    return expanded


connects_to_node = partial(_with_group, _endpoint)
"""Passes a command the `NodeEndpoint` of its HOST:PORT argument and the bus options."""
has_bus_options = partial(_with_group, _connect)
"""Passes a command a `Connect`, for an argument that need not be an address."""
