"""Command groups for one running node: `bus`, `auth`, `calls`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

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


def _done(code: int) -> None:
    raise typer.Exit(code)


bus = typer.Typer(no_args_is_help=True, help="Inspect the bus of a running node.")


@bus.callback()
def bus_options() -> None:
    """Inspect the bus of a running node."""


@bus.command("tail")
def bus_tail(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    json: Json = False,
) -> None:
    """Print the messages that a node sends and receives."""
    from .bus_tail import tail_bus

    _done(tail_bus(address, secret_file, (tls_cert, tls_key, tls_ca), json))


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
def calls_list(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    json: Json = False,
) -> None:
    """List jobs, starting with the dead-letter queue."""
    from .bus_client import NodeEndpoint
    from .jobs import show_jobs

    _done(show_jobs(NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca)), json))


@calls.command("retry")
def calls_retry(
    address: BusAddress,
    key: CallKey = None,
    all_of_them: Annotated[
        bool, typer.Option("--all", help="The whole dead-letter queue.")
    ] = False,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Retry a job in the dead-letter queue."""
    from .bus_client import NodeEndpoint
    from .jobs import retry_or_drop

    endpoint = NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca))
    _done(retry_or_drop(endpoint, "retry", key, all_of_them))


@calls.command("drop")
def calls_drop(
    address: BusAddress,
    key: CallKey = None,
    all_of_them: Annotated[
        bool, typer.Option("--all", help="The whole dead-letter queue.")
    ] = False,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Delete a job from the dead-letter queue."""
    from .bus_client import NodeEndpoint
    from .jobs import retry_or_drop

    endpoint = NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca))
    _done(retry_or_drop(endpoint, "drop", key, all_of_them))
