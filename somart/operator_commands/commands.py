"""The table of the operator's commands: their names, help, parameters and functions.

The implementations are imported lazily, because `soma` reads this table for every command.
"""

import sys
from collections.abc import Callable
from types import SimpleNamespace
from typing import NamedTuple

from .bus_client import NodeEndpoint
from .parameters import (
    ADDRESS,
    ANONYMOUS,
    CLAIMS,
    DATABASES,
    JSON,
    KEY_FILE,
    ROLES,
    SECRET_FILE,
    TLS_CA,
    TLS_CERT,
    TLS_KEY,
    USER,
    Parameter,
    UsageError,
    database_instead,
    flag,
    stated_user,
)
lazy from ..core.node.database_url import DatabaseUrl
lazy from ..core.protocols.wire.cluster_options import address_of, split_address
lazy from ..core.protocols.wire.messages import COMPLETE, FORCE
lazy from .adopted_sequences import reject_sequences
lazy from .backup import back_up, confirm_backup, restore_data, restore_into_database, stream_backup
lazy from .cluster import run_admin_command, show_status
lazy from .jobs import pause_or_resume, retry_or_drop, show_jobs
lazy from .remote_eval import NO_CODE, RemoteSession


class Launcher(NamedTuple):
    """What differs between `soma` and a built package.

    `prog` begins a command line. `has_open_bracket` tells a REPL whether its input continues.
    """

    prog: str
    has_open_bracket: Callable[[str], bool]
    secret_hint: str = ""


class OperatorCommand(NamedTuple):
    """A command. `run` gets the parsed values, and returns an exit code or raises UsageError."""

    words: str
    help: str
    parameters: tuple[Parameter, ...]
    run: Callable[[SimpleNamespace, Launcher], int]


GROUPS = {
    "calls": "Inspect background jobs and the dead-letter queue.",
    "cluster": "Inspect and manage a running cluster.",
}
"""The help of each first word that several commands share."""

COMMANDS: list[OperatorCommand] = []

_BUS = (SECRET_FILE, TLS_CERT, TLS_KEY, TLS_CA)
_NODE = (*_BUS, DATABASES)
_JOBS = (
    Parameter("key", (), "KEY", "A key from `soma calls list`."),
    Parameter("all_jobs", ("--all",), None, "The whole dead-letter queue.", "flag"),
)

_Run = Callable[[SimpleNamespace, Launcher], int]


def _command(words: str, description: str, *parameters: Parameter) -> Callable[[_Run], _Run]:
    def register(run: _Run) -> _Run:
        COMMANDS.append(OperatorCommand(words, description, parameters, run))
        return run

    return register


def _endpoint(given: SimpleNamespace, launcher: Launcher) -> NodeEndpoint:
    tls = given.tls_cert, given.tls_key, given.tls_ca
    return NodeEndpoint(given.address, given.secret_file, tls, given.database, launcher.secret_hint)


def _administer(given: SimpleNamespace, launcher: Launcher, name: str, member: str = "") -> int:
    return run_admin_command(_endpoint(given, launcher), name, member)


@_command(
    "backup",
    "Write a consistent backup of a running node or a database.",
    Parameter(
        "output",
        ("-o", "--output"),
        "FILE",
        "The backup file to write, or - for stdout.",
        is_required=True,
    ),
    ADDRESS._replace(is_required=False),
    DATABASES,
    KEY_FILE,
    *_BUS,
)
def _backup(given: SimpleNamespace, launcher: Launcher) -> int:
    source: NodeEndpoint | DatabaseUrl
    address = given.address
    if address is not None and address.startswith("postgres") and "://" in address:
        # An error about the address would show the password.
        source = database_instead([address], "HOST:PORT", None)
    elif address is None or given.database is not None:
        source = database_instead(given.database, "HOST:PORT", address)
    else:
        source = _endpoint(given, launcher)
    if given.output != "-":
        code = back_up(source, given.output, given.key_file)
    elif sys.stdout.isatty():  # a terminal changes the line ends, and mixes in the messages
        remedy = "redirect it, and use `exec` without -t (Compose: with -T)"
        raise UsageError(f"standard output is a terminal: {remedy}", "--output")
    else:
        code = stream_backup(source, given.key_file)
    if code == 0:
        confirm_backup(source)
    return code


@_command(
    "restore",
    "Restore a backup into a new data directory or database.",
    Parameter("file", (), "FILE", "A file from `soma backup`.", is_required=True),
    Parameter("data", ("--data",), "DIR", "A new or empty data directory."),
    DATABASES,
    KEY_FILE,
    Parameter(
        "moved_from",
        ("--moved-from",),
        "DIR",
        "The stopped node's data directory: keep its sessions, and continue its ids.",
        "path",
    ),
    flag("rewind_sequences", "Let adopted SQL sequences continue from where the backup has them."),
)
def _restore(given: SimpleNamespace, launcher: Launcher) -> int:
    if not given.rewind_sequences:
        reject_sequences(given.file)
    if given.data is not None and given.database is None:
        if given.moved_from is not None:
            raise UsageError("needs --database; to move a data directory, copy it", "--moved-from")
        return restore_data(given.file, given.data)
    url = database_instead(given.database, "--data", given.data)
    return restore_into_database(given.file, url, given.key_file, launcher.prog, given.moved_from)


@_command("calls list", "List jobs, starting with the dead-letter queue.", ADDRESS, *_NODE, JSON)
def _list_jobs(given: SimpleNamespace, launcher: Launcher) -> int:
    return show_jobs(_endpoint(given, launcher), given.json)


@_command("calls retry", "Retry a job in the dead-letter queue.", ADDRESS, *_JOBS, *_NODE)
def _retry_jobs(given: SimpleNamespace, launcher: Launcher) -> int:
    return retry_or_drop(
        _endpoint(given, launcher), "retry", given.key, given.all_jobs, launcher.prog
    )


@_command(
    "calls drop",
    "Delete a job that is waiting or in the dead-letter queue.",
    ADDRESS,
    *_JOBS,
    *_NODE,
)
def _drop_jobs(given: SimpleNamespace, launcher: Launcher) -> int:
    return retry_or_drop(
        _endpoint(given, launcher), "drop", given.key, given.all_jobs, launcher.prog
    )


@_command("calls pause", "Stop one node from starting jobs. Running jobs finish.", ADDRESS, *_NODE)
def _pause_jobs(given: SimpleNamespace, launcher: Launcher) -> int:
    return pause_or_resume(_endpoint(given, launcher), pause=True)


@_command("calls resume", "Let a paused node start jobs again.", ADDRESS, *_NODE)
def _resume_jobs(given: SimpleNamespace, launcher: Launcher) -> int:
    return pause_or_resume(_endpoint(given, launcher), pause=False)


@_command(
    "cluster status",
    "Show members, leader and replica lag, as one node sees them.",
    ADDRESS,
    *_NODE,
    JSON,
)
def _show_status(given: SimpleNamespace, launcher: Launcher) -> int:
    return show_status(_endpoint(given, launcher), given.json)


@_command(
    "cluster complete",
    "Complete the deploy of the version that a node runs.",
    ADDRESS,
    flag("force", "Fence other versions that still run."),
    *_NODE,
)
def _complete_deploy(given: SimpleNamespace, launcher: Launcher) -> int:
    return _administer(given, launcher, COMPLETE, FORCE if given.force else "")


@_command(
    "cluster remove",
    "Remove a dead or stopped member from the cluster.",
    ADDRESS,
    Parameter("member", (), "ID", "A dead or stopped member.", is_required=True),
    *_NODE,
)
def _remove_member(given: SimpleNamespace, launcher: Launcher) -> int:
    return _administer(given, launcher, "remove", given.member)


@_command(
    "cluster recover",
    "Recover from permanent loss of quorum (a dry run without --lost).",
    ADDRESS,
    Parameter("lost", ("--lost",), "ID", "A permanently lost member.", "list"),
    *_NODE,
)
def _recover_quorum(given: SimpleNamespace, launcher: Launcher) -> int:
    return _administer(given, launcher, "recover", ",".join(given.lost or []))


@_command(
    "cluster leave", "Decommission a node: hand over its data, then stop it.", ADDRESS, *_NODE
)
def _leave_cluster(given: SimpleNamespace, launcher: Launcher) -> int:
    return _administer(given, launcher, "leave")


@_command(
    "eval",
    "Run Soma code on a node's data, as one transaction.",
    ADDRESS,
    Parameter("code", (), "CODE", "Soma code, or - for stdin. Without it, a REPL."),
    flag("write", "Commit the code's changes."),
    flag("literal", "Print the value as Soma code that reads back exactly."),
    flag("skip_rules", "Check only the enforced rules."),
    Parameter("cell", ("--cell",), "NAME", "The cell to run in."),
    USER,
    ROLES,
    CLAIMS,
    ANONYMOUS,
    *_NODE,
    JSON,
)
def _evaluate(given: SimpleNamespace, launcher: Launcher) -> int:
    if split_address(address_of(given.address)) is None:  # it is not quoted: it may be a secret
        raise UsageError("the first argument must be a running node's HOST:PORT or URL")
    if given.literal and given.json:
        raise UsageError("pass either --literal or --json", "--literal")
    caller = stated_user(given.user, given.role, given.claims, given.anonymous)
    session = RemoteSession(
        _endpoint(given, launcher),
        given.cell or "",
        given.write,
        given.json,
        given.skip_rules,
        caller,
        given.literal,
    )
    if given.code is None:
        return session.interact(launcher.has_open_bracket)
    code = sys.stdin.read() if given.code == "-" else given.code
    if not code.strip():
        raise UsageError(NO_CODE)
    return session.run(code)
