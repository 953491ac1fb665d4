"""The groups of commands that look at one running node: `bus`, `auth`, `calls`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

Json = Annotated[bool, typer.Option("--json", help="Print JSON for machines.")]
BusAddress = Annotated[str, typer.Argument(metavar="HOST:PORT", help="Its bus or HTTP address.")]
SecretFile = Annotated[str | None, typer.Option(metavar="FILE", help="The secret of its cluster.")]
TlsCert = Annotated[
    str | None, typer.Option(metavar="FILE", help="A certificate, when its bus wants one.")
]
TlsKey = Annotated[str | None, typer.Option(metavar="FILE", help="The key of that certificate.")]
TlsCa = Annotated[
    str | None, typer.Option(metavar="FILE", help="The authority that signs the nodes'.")
]


def _done(code: int) -> None:
    raise typer.Exit(code)


bus = typer.Typer(no_args_is_help=True, help="Look at the bus of a running node.")


@bus.callback()
def bus_options() -> None:
    """Look at the bus of a running node."""


@bus.command("tail")
def bus_tail(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    json: Json = False,
) -> None:
    """Print what a node sends and receives, until it ends or Ctrl-C."""
    from .bus_tail import tail_bus

    _done(tail_bus(address, secret_file, (tls_cert, tls_key, tls_ca), json))


auth = typer.Typer(no_args_is_help=True, help="Keys for programs that call a node.")


@auth.callback()
def auth_commands() -> None:
    """Keys for programs that call a node."""


@auth.command("new")
def auth_new(
    user: Annotated[str, typer.Argument(metavar="NAME", help="Who calls with it.")],
    role: Annotated[
        list[str] | None, typer.Option(metavar="ROLE", help="A role; may be given several times.")
    ] = None,
    keys: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The file that [auth] keys names.")
    ] = None,
) -> None:
    """Make an API key and print it, once."""
    from .api_keys import new_key

    _done(new_key(user, role or [], keys))


calls = typer.Typer(
    no_args_is_help=True, help="Look at the stored calls of a node, and mend those that failed."
)
CallKey = Annotated[str | None, typer.Argument(metavar="KEY", help="One of `soma calls list`.")]


@calls.callback()
def calls_options() -> None:
    """Look at the stored calls of a node, and mend those that failed."""


@calls.command("list")
def calls_list(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    json: Json = False,
) -> None:
    """Print the calls that are stored, those first that wait for a person."""
    from .bus_client import NodeEndpoint
    from .jobs import show_jobs

    _done(show_jobs(NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca)), json))


@calls.command("retry")
def calls_retry(
    address: BusAddress,
    key: CallKey = None,
    all_of_them: Annotated[bool, typer.Option("--all", help="All that wait for a person.")] = False,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Have a call tried again that has failed for good."""
    from .bus_client import NodeEndpoint
    from .jobs import retry_or_drop

    door = NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca))
    _done(retry_or_drop(door, "retry", key, all_of_them))


@calls.command("drop")
def calls_drop(
    address: BusAddress,
    key: CallKey = None,
    all_of_them: Annotated[bool, typer.Option("--all", help="All that wait for a person.")] = False,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Give up a call that has failed for good."""
    from .bus_client import NodeEndpoint
    from .jobs import retry_or_drop

    door = NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca))
    _done(retry_or_drop(door, "drop", key, all_of_them))
