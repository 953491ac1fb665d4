"""The job administration commands: `calls list`, `retry`, `drop`, `pause` and `resume`."""

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from ..core.base.log_escaping import printable
from .bus_client import MISUSE, NodeEndpoint, operator_name
from .cluster import query_node, report_no_response, run_admin_command
from .terminal import print_error, print_stdout
lazy from ..core.executor.job_switch import JobSwitch
lazy from ..core.jobs.job_commands import DROP, LIST, PAUSE, RESUME, RETRY
lazy from ..core.protocols.wire.messages import Command, Status


def show_jobs(endpoint: NodeEndpoint, as_json: bool) -> int:
    """Print the jobs of a running node."""
    responses: list[Status] = []
    code = query_node(endpoint, Command(LIST, "", operator_name()), Status, responses)
    if code or not responses:
        return report_no_response(endpoint, code)
    if as_json:
        print_stdout(responses[0].json)
        return 0
    found = json.loads(responses[0].json)
    print_stdout(f"{found['stopped']} in the dead-letter queue, {found['waiting']} pending")
    if reason := JobSwitch(found["role"], found["paused"]).idle_reason:
        print_stdout(reason)
    for call in found["calls"]:
        _print(call)
    return 0


def retry_or_drop(
    endpoint: NodeEndpoint, action: str, key: str | None, all_jobs: bool, prog: str
) -> int:
    """Retry or drop one job, or all jobs in the dead-letter queue."""
    if (key is None) != all_jobs:
        print_error(f"specify either a KEY from `{prog} calls list` or --all")
        return MISUSE
    return run_admin_command(endpoint, RETRY if action == "retry" else DROP, key or "")


def pause_or_resume(endpoint: NodeEndpoint, pause: bool) -> int:
    """Stop a node from starting jobs, or let it start them again."""
    return run_admin_command(endpoint, PAUSE if pause else RESUME)


def _print(call: Mapping[str, Any]) -> None:
    when = "" if call["state"] != "waiting" else f", due {_due_time(call['due'])}"
    tried = f", {call['tried']} failed" if call["tried"] else ""
    tried += (
        ", {done:,} of {total:,} items".format(**call["progress"]) if "progress" in call else ""
    )
    print_stdout(f"{call['key']}  {call['state']}{when}{tried}  {printable(call['call'])}")
    if call["error"]:
        print_stdout(f"    {printable(call['error'])}")


def _due_time(milliseconds: int) -> str:
    """Format a due time. Version 0.1 stored any number, also beyond the calendar."""
    if milliseconds <= 0:
        return "now"
    try:
        return datetime.fromtimestamp(milliseconds / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    except OverflowError, ValueError, OSError:
        return "after the year 9999"
