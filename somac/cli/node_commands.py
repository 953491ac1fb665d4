"""Command groups for one running node: `bus`, `auth`, `calls`."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from inspect import Signature, signature
from pathlib import Path
from typing import Annotated, Any

import typer

from .bus_client import NodeEndpoint

Json = Annotated[bool, typer.Option("--json", help="Print JSON.")]
BusAddress = Annotated[str, typer.Argument(metavar="HOST:PORT", help="Bus or HTTP address.")]
SecretFile = Annotated[str | None, typer.Option(metavar="FILE", help="The cluster secret.")]
TlsCert = Annotated[
    str | None, typer.Option(metavar="FILE", help="Client certificate for a bus with TLS.")
]
TlsKey = Annotated[str | None, typer.Option(metavar="FILE", help="The certificate's private key.")]
TlsCa = Annotated[
    str | None, typer.Option(metavar="FILE", help="The cluster's certificate authority.")
]
Database = Annotated[
    str | None,
    typer.Option(metavar="URL", help="The node's PostgreSQL database (or SOMA_DATABASE_URL)."),
]


def _endpoint(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    database: Database = None,
) -> NodeEndpoint:
    return NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca), database)


def connects_to_node(command: Callable[..., None]) -> Callable[..., None]:
    """Replace a command's first parameter, a `NodeEndpoint`, by the address and the bus options.

    Typer has no option groups: it reads a command's options from its signature.
    """
    shared = signature(_endpoint, eval_str=True).parameters
    address, *options = shared.values()
    _, *own = signature(command, eval_str=True).parameters.values()

    @wraps(command)
    def expanded(**values: Any) -> None:
        command(_endpoint(**{name: values.pop(name) for name in shared}), **values)

    parameters = [address, *own, *options]
    parameters.sort(key=lambda one: one.name == "json")  # `--json` is listed last
    vars(expanded)["__signature__"] = Signature(parameters)
    expanded.__annotations__ = {one.name: one.annotation for one in parameters}
    return expanded


def _done(code: int) -> None:
    raise typer.Exit(code)


bus = typer.Typer(no_args_is_help=True, help="Inspect the bus of a running node.")


@bus.callback()
def bus_options() -> None:
    """Inspect the bus of a running node."""


@bus.command("tail")
@connects_to_node
def bus_tail(endpoint: NodeEndpoint, json: Json = False) -> None:
    """Print the messages that a node sends and receives."""
    from .bus_tail import tail_bus

    _done(tail_bus(endpoint, json))


auth = typer.Typer(no_args_is_help=True, help="Manage API keys.")


@auth.callback()
def auth_commands() -> None:
    """Manage API keys."""


@auth.command("new")
def auth_new(
    user: Annotated[
        str, typer.Argument(metavar="NAME", help="The user that the key authenticates.")
    ],
    role: Annotated[
        list[str] | None, typer.Option(metavar="ROLE", help="A role; may be repeated.")
    ] = None,
    keys: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The key file named by [auth] keys.")
    ] = None,
) -> None:
    """Create an API key and print it once."""
    from .api_keys import new_key

    _done(new_key(user, role or [], keys))


calls = typer.Typer(no_args_is_help=True, help="Inspect background jobs and the dead-letter queue.")
CallKey = Annotated[str | None, typer.Argument(metavar="KEY", help="A key from `soma calls list`.")]


@calls.callback()
def calls_options() -> None:
    """Inspect background jobs and the dead-letter queue."""


@calls.command("list")
@connects_to_node
def calls_list(endpoint: NodeEndpoint, json: Json = False) -> None:
    """List jobs, starting with the dead-letter queue."""
    from .jobs import show_jobs

    _done(show_jobs(endpoint, json))


@calls.command("retry")
@connects_to_node
def calls_retry(
    endpoint: NodeEndpoint,
    key: CallKey = None,
    all_of_them: Annotated[
        bool, typer.Option("--all", help="The whole dead-letter queue.")
    ] = False,
) -> None:
    """Retry a job in the dead-letter queue."""
    from .jobs import retry_or_drop

    _done(retry_or_drop(endpoint, "retry", key, all_of_them))


@calls.command("drop")
@connects_to_node
def calls_drop(
    endpoint: NodeEndpoint,
    key: CallKey = None,
    all_of_them: Annotated[
        bool, typer.Option("--all", help="The whole dead-letter queue.")
    ] = False,
) -> None:
    """Delete a job that is waiting or in the dead-letter queue."""
    from .jobs import retry_or_drop

    _done(retry_or_drop(endpoint, "drop", key, all_of_them))


@calls.command("pause")
@connects_to_node
def calls_pause(endpoint: NodeEndpoint) -> None:
    """Stop one node from starting jobs. Running jobs finish."""
    from .jobs import pause_or_resume

    _done(pause_or_resume(endpoint, pause=True))


@calls.command("resume")
@connects_to_node
def calls_resume(endpoint: NodeEndpoint) -> None:
    """Let a paused node start jobs again."""
    from .jobs import pause_or_resume

    _done(pause_or_resume(endpoint, pause=False))
