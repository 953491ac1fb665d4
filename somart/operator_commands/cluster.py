"""The `cluster` commands, which talk to a running node over the bus or HTTP."""

import json
import time
from collections.abc import Mapping, Sequence
from typing import Any

lazy import trio

from ..core.base.log_escaping import printable
from .bus_client import NodeEndpoint, with_bus
from .terminal import print_error, print_stdout
lazy from ..core.bus.channel import Channel
lazy from ..core.errors import SomaError
lazy from ..core.node.store_choice import choose_store
lazy from ..core.operations.dashboard.routes import STATUS
lazy from ..core.protocols.wire.messages import Command, Done, Message, Status
lazy from .http_commands import send_command

RESPONSE_SECONDS = 10.0
LEAVE_SECONDS = 200.0
"""The timeout for `leave` and `recover`. A leaving node resigns as voter, drains its clients and
hands off its data, each with its own timeout (`somart/cluster/decommission.py`).
"""
STRONG_NOT_SHARDED = (
    "every node stores all strong memory; `shard` and the shares below apply only to eventual and "
    "causal slots"
)
_HEAD = ("node", "status", "bus", "ring", "share", "unsent", "lag", "last sync")
_DATABASE_HEAD = ("node", "status", "http", "started")
_SHARD_HEAD = ("shard", "database", "ring", "rows", "status")


def show_status(endpoint: NodeEndpoint, as_json: bool) -> int:
    """Print the cluster's status as seen by the node at `endpoint`. Return the exit code."""
    responses: list[Status] = []
    code = query_node(endpoint, None, Status, responses)
    if code or not responses:
        return report_no_response(endpoint, code)
    if as_json:
        print_stdout(responses[0].json)
    else:
        _print_status(json.loads(responses[0].json))
    return 0


def run_admin_command(endpoint: NodeEndpoint, name: str, member: str = "") -> int:
    """Run an operator command on a node and print its result. Return the exit code."""
    responses: list[Done] = []
    seconds = LEAVE_SECONDS if name in ("leave", "recover", "complete") else RESPONSE_SECONDS
    code = query_node(endpoint, Command(name, member), Done, responses, seconds)
    if code or not responses:
        return report_no_response(endpoint, code)
    done = responses[0]
    if done.refused:
        print_error(done.text)
        return 1
    print_stdout(done.text)
    return 0


def query_node(
    endpoint: NodeEndpoint,
    command: Command | None,
    kind: type[Any] | tuple[type[Any], ...],
    responses: list[Any],
    seconds: float = RESPONSE_SECONDS,
) -> int:
    """Send a command, or None for the status, on the node's bus or else over HTTP.

    Append the response of type `kind` to `responses`, and return the exit code.
    """

    async def use(channel: Channel) -> None:
        await send_request(channel, command, kind, responses, seconds)

    def over_http() -> None:
        database = choose_store(None, database=endpoint.database).database
        response = send_command(endpoint.address, command or Command(STATUS), database, seconds)
        if isinstance(response, Done) and not isinstance(response, kind):
            raise SomaError(response.text)
        responses.append(response)

    return with_bus(endpoint, "status" if command is None else "admin", use, over_http)


async def send_request(
    channel: Channel,
    request: Message | None,
    kind: type[Any] | tuple[type[Any], ...],
    responses: list[Any],
    seconds: float = RESPONSE_SECONDS,
) -> None:
    """Send `request`, if any, and append the responses of type `kind` to `responses`.

    Return after the first response, when the link closes, or after `seconds`.
    """

    async def receive(batch: Sequence[tuple[Message, int]]) -> None:
        responses.extend(message for message, _ in batch if isinstance(message, kind))
        if responses:
            channel.finish()

    if request is not None:
        channel.send(request)
    with trio.move_on_after(seconds):
        await channel.run(receive)


def report_no_response(endpoint: NodeEndpoint, code: int) -> int:
    """Report a missing response, unless an error was already printed. Return the exit code."""
    if not code:
        print_error(f"no response from {endpoint.address}")
    return code or 1


# --- Output ---------------------------------------------------------------------------------------


def health_summary(status: Mapping[str, Any]) -> str:
    """Return a line saying whether writes are accepted and how many more nodes may fail."""
    if halted := status.get("halted"):
        return str(halted)
    members = status["members"]
    if database := status.get("database"):
        shards = status.get("shards", ())
        if len(shards) > 1:
            down = sum(bool(shard["problem"]) for shard in shards)
            database = f"{len(shards)} databases"
            if down:
                database += f", {down} of them unavailable"
        return f"{len(members)} {'node' if len(members) == 1 else 'nodes'} on {database}"
    alive = sum(member["status"] == "alive" for member in members)
    consensus = status.get("consensus")
    if consensus:
        here, voters = consensus["present"], len(consensus["voters"])
        count = f"{here} of {voters}"
        if here < voters // 2 + 1:
            return f"{count}: rejecting writes, no quorum"
        if not status["leader"]:
            return f"{count}: rejecting writes until a leader is elected"
        spare = consensus["tolerates"]
        return f"{count}: accepting writes, {spare or 'no'} more may fail"
    if len(members) == 1:
        return "standalone node"
    missing = "; unavailable nodes will catch up" if alive < len(members) else ""
    return f"{alive} of {len(members)}: accepting writes{missing}"


def _print_status(status: Mapping[str, Any]) -> None:
    print_stdout(health_summary(status))
    term = "" if status.get("term") is None else f", term {status['term']}"
    print_stdout(
        f"node {status['node']}: {status['phase']}{'' if status['ready'] else ', catching up'}"
    )
    if status.get("cluster"):
        print_stdout(f"cluster {status['cluster']}")
    print_stdout(f"leader {status['leader'] or 'unknown'}{term}")
    consensus = status.get("consensus")
    if consensus:
        print_stdout(f"consensus {consensus['summary']}, revision {consensus['revision']}")
        print_stdout(STRONG_NOT_SHARDED)
    print_stdout("")
    head, row_of = (_DATABASE_HEAD, _database_row) if status.get("database") else (_HEAD, _row)
    _print_table([head, *map(row_of, status["members"])])
    for node, reason in status.get("unready", {}).items():
        print_stdout(printable(f"warning: {node} is not ready: {reason or 'starting or stopping'}"))
    for work in status.get("degraded", ()):
        print_stdout(printable(f"warning: degraded: {work} keeps failing"))
    for warning in status.get("warnings", ()):
        print_stdout(printable(f"warning: {warning}"))
    if status.get("shards"):
        _print_shards(status)
    if status.get("deploy", {}).get("phase"):
        _print_deploy(status["deploy"])


def _print_deploy(deploy: Mapping[str, Any]) -> None:
    print_stdout(f"\ndeploy of version {deploy['version']}: {deploy['phase']}")
    versions = (
        f"version {version}: {', '.join(nodes) or 'no nodes'}"
        for version, nodes in deploy["versions"].items()
    )
    for line in filter(None, (deploy["detail"], *versions, *deploy["work"])):
        print_stdout(f"  {printable(line)}")


def _print_shards(status: Mapping[str, Any]) -> None:
    shards, commits, spanning = status["shards"], status["commits"], status["cross_shard_commits"]
    total = sum(shard["rows"] for shard in shards)
    print_stdout("")
    _print_table([_SHARD_HEAD, *(_shard_row(shard, total) for shard in shards)])
    rate = f" ({spanning / commits:.1%})" if commits else ""
    counts = f"{spanning:,} of {commits:,}{rate}"
    print_stdout(f"\ncross-shard commits: {counts} since this node started")


def _shard_row(shard: Mapping[str, Any], total: int) -> tuple[str, ...]:
    share, target, rows = shard["share"], shard["target_share"], shard["rows"]
    return (
        shard["name"],
        shard["database"],
        f"{share:.1%}" if target == share else f"{share:.1%} -> {target:.1%}",
        f"{rows:,} ({rows / total:.1%})" if total else "0",
        shard["problem"] or "available",
    )


def _print_table(rows: Sequence[tuple[str, ...]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        shown = "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))
        print_stdout(shown.rstrip())


def _database_row(member: Mapping[str, Any]) -> tuple[str, ...]:
    started = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(member["started"] / 1000))
    return member["id"], member["status"], member["http"], started


def _row(member: Mapping[str, Any]) -> tuple[str, ...]:
    lag, synced = member.get("lag_ms"), member.get("last_sync")
    return (
        member["id"],
        member["status"],
        member["address"],
        member["ring"],
        f"{member['share']:.1%}",
        str(member.get("outbox", "")),
        "" if lag is None else f"{lag} ms",
        "" if synced is None else f"{max(0, int(time.time() - synced / 1000))} s ago",
    )
