"""`soma purge`: erases deleted data from every node of a cluster, and from its database."""

import json
from dataclasses import replace
from typing import Any

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.operator_commands.bus_client import NodeEndpoint
from somart.operator_commands.cluster import query_node, report_no_response
lazy from somart.core.node.store_choice import choose_store
lazy from somart.core.protocols.wire.messages import (
    PURGE_REMAINS,
    PURGE_STEPS,
    Command,
    Done,
    Status,
)
lazy from somart.postgres.sharded.identity import require_all_shards
lazy from somart.postgres.store.administration.purge import purge_database

from ..base.terminal import print_error, print_stdout, progress

_SECONDS = 6 * limits.PURGE_SECONDS
"""How long one step may take on one node."""


def purge_cluster(endpoint: NodeEndpoint, vacuum: bool) -> int:
    """Run each step of a purge on all members in turn. Return the exit code."""
    found: list[Status] = []
    code = query_node(endpoint, None, Status, found)
    if code or not found:
        return report_no_response(endpoint, code)
    status = json.loads(found[0].json)
    try:
        nodes = _nodes(endpoint, status)
        of_rows, of_files = PURGE_STEPS
        remains: list[str] = []
        for name, node in nodes.items():
            remains += _run_step(name, node, Command(of_rows, PURGE_REMAINS)).splitlines()
        for name, node in nodes.items():
            sizes = [int(size) for size in _run_step(name, node, Command(of_files)).split()]
            if any(sizes):
                _print_sizes(name, *sizes)
        if "database" in status:
            _purge_databases(endpoint, vacuum)
    except SomaError as error:
        print_error(f"the purge is incomplete; run it again: {error}")
        return 1
    for line in dict.fromkeys(remains):
        print_stdout(f"not erased: {line}")
    print_stdout("a `versioned` row keeps its previous values until you delete it and purge again")
    print_stdout("purged; earlier backups and log files are unchanged")
    return 0


def _nodes(endpoint: NodeEndpoint, status: dict[str, Any]) -> dict[str, NodeEndpoint]:
    """Return the endpoint of each member. Raises SomaError if one is down."""
    nodes = {}
    for member in status["members"]:
        name, address = member["id"], member["address"] or member["http"]
        if member["status"] != "alive":
            raise SomaError(
                f"node '{name}' is {member['status']}, and its disk may hold deleted data: "
                "start it, or remove it with `soma cluster remove` and wipe its directory"
            )
        nodes[name] = endpoint if name == status["node"] else replace(endpoint, address=address)
    return nodes


def _run_step(name: str, node: NodeEndpoint, step: Command) -> str:
    results: list[Done] = []
    with progress(f"{step.name} on {name}"):
        code = query_node(node, step, Done, results, _SECONDS)
    if code or not results:
        raise SomaError(f"no result from node '{name}'")
    if results[0].refused:
        raise SomaError(f"node '{name}': {results[0].text}")
    return results[0].text


def _purge_databases(endpoint: NodeEndpoint, vacuum: bool) -> None:
    given = choose_store(None, database=endpoint.database).database
    assert given is not None, "the steps were signed with its key"
    require_all_shards(given)
    for url in given.all:
        with progress(f"purging {url}"):
            sizes = purge_database(url, vacuum)
        _print_sizes(str(url), *sizes)


def _print_sizes(name: str, before: int, after: int) -> None:
    print_stdout(f"{name}: {before / 2**20:.1f} MiB → {after / 2**20:.1f} MiB")
