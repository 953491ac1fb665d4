"""`soma top` and `soma show`: the contents of the `/__soma/` dashboard in a terminal."""

import json
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from http.client import HTTPException
from typing import Any
from urllib.parse import quote

from somart.core.base.log_escaping import printable
from somart.operator_commands.http_commands import node_opener, page_url
from somart.operator_commands.terminal import INTERRUPTED

from ..base.terminal import print_error, print_stdout

REFRESH_SECONDS = 2.0
_RESPONSE_SECONDS = 10.0
_CLEAR = "\x1b[H\x1b[J"
_SHOWN = 15

Json = Mapping[str, Any]


def top(address: str, as_json: bool) -> int:
    """Run `soma top HOST:PORT`: print a node's status, refreshed every 2 s on a terminal."""
    live = sys.stdout.isatty() and not as_json
    while True:
        state = _fetch(address, "state")
        if state is None:
            return 1
        if as_json:
            print_stdout(json.dumps(state, ensure_ascii=False))
        else:
            print_stdout((_CLEAR if live else "") + "\n".join(state_lines(state)))
        if not live:
            return 0
        try:
            time.sleep(REFRESH_SECONDS)
        except KeyboardInterrupt:
            return INTERRUPTED


def show(address: str, entity: str, as_json: bool) -> int:
    """Run `soma show HOST:PORT ENTITY`: print an entity's state, history and transitions."""
    reply = _fetch(address, f"entity/{quote(entity, safe='')}")
    if reply is None:
        return 1
    found = reply["found"]
    if as_json:
        print_stdout(json.dumps(reply, ensure_ascii=False))
    elif found:
        print_stdout("\n\n".join("\n".join(entity_lines(one)) for one in found))
    else:
        print_error(f"no entity has the id '{printable(entity)}'")
    return 0 if found else 1


def _escaped(value: Any) -> Any:
    """Return JSON data with control characters escaped, so no client can drive the terminal."""
    if isinstance(value, dict):
        return {printable(key): _escaped(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_escaped(item) for item in value]
    return printable(value) if isinstance(value, str) else value


def _fetch(address: str, page: str) -> Any:
    """Return the JSON of a `/__soma/` endpoint. Print an error and return None on failure."""
    opener = node_opener(address)
    try:
        with opener.open(page_url(address, page), timeout=_RESPONSE_SECONDS) as reply:
            return json.load(reply)
    except urllib.error.HTTPError as error:
        error.close()
        if error.code == 403:
            print_error(
                f"{address} denied access: run this command on its machine, as the same user or"
                " with its SOMA_DASHBOARD_TOKEN"
            )
        elif error.code == 404:
            print_error(f"{address} returned 404: is it a Soma node of this version?")
        else:
            print_error(f"{address}: {error.code} {error.reason}")
    except (OSError, ValueError, HTTPException) as error:
        reason = getattr(error, "reason", error)
        print_error(f"no response from {address}: {reason} (expected a node's HTTP address)")
    return None


# --- node status ----------------------------------------------------------------------------------


def state_lines(state: Json) -> Iterator[str]:
    """Yield the lines of the node's status, most urgent first."""
    state = _escaped(state)
    verdict = state["verdict"]
    yield f"{state['program']} on {state['node']}, {_format_time(state['now'])}"
    yield f"{verdict['word']}: {verdict['text']}"
    if state["attention"]:
        yield "\nneeds attention"
        yield from (f"  {_format_alert(item)}" for item in state["attention"][:_SHOWN])
    for one in state.get("migrations", ()):
        if one["phase"] != "failed":
            yield f"\nmigration {one['number']} of {one['cell']}: {one['text']}"
    calls = sorted(state["calls"], key=lambda one: (-one["failed"], -one["rate"]))
    rows = [("calls", "per s", "p50", "p99", "rejected", "failed"), *map(_call, calls[:_SHOWN])]
    yield ""
    yield from _table(rows)
    if state["lifecycles"]:
        yield ""
    for machine in state["lifecycles"]:
        counts = ", ".join(f"{one['name']} {one['count']:,}" for one in machine["states"])
        yield f"{machine['cell']}.{machine['name']}: {counts}"
    if len(state["nodes"]) > 1:
        yield "\nnodes: " + ", ".join(f"{one['id']} {one['status']}" for one in state["nodes"])
    if "time_zones" in state:  # a node of the previous release does not say
        yield f"\ntime zones: {state['time_zones']}"


def _format_alert(item: Json) -> str:
    since = f"since {_format_time(item['since'])}" if item.get("since") else "for some time"
    match item["kind"]:
        case "stuck":
            some = ", ".join(one["id"] for one in item["entities"][:3])
            where = f"{item['lifecycle']} '{item['state']}'"
            return f"{item['count']} in {where} for longer than usual, {since}: {some}"
        case "node":
            return f"node {item['node']}: {item.get('unready') or item['status']}, {since}"
        case "waiting":
            return f"{item['message']}, {since}"
        case "migration" | "loop" | "rule":
            return str(item["message"])
        case "paused":
            return f"{item['of']} {item['cell']}: {item['what']} paused by {item['by']}, {since}"
        case kind:
            at = f" at {item['at']}" if item.get("at") else ""
            at += f" on {', '.join(item['nodes'])}" if item.get("nodes") else ""
            what = "job " if kind == "call" else ""
            name = f"{what}{item['cell']}.{item['handler']}{at}"
            return f"{name}: {_errors(item['count'])}, {since}: {item['message']}"


def _errors(count: int) -> str:
    return "1 error" if count == 1 else f"{count} errors"


def _call(call: Json) -> tuple[str, ...]:
    return (
        f"  {call['cell']}.{call['handler']}",
        f"{call['rate']:.1f}",
        _duration(call["p50"]),
        _duration(call["p99"]),
        str(call["refused"]),
        str(call["failed"]),
    )


def _table(rows: Sequence[tuple[str, ...]]) -> Iterator[str]:
    """Format rows as a table, with the first column left-aligned and the rest right-aligned."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for first, *numbers in rows:
        shown = (text.rjust(width) for text, width in zip(numbers, widths[1:], strict=True))
        yield "  ".join((first.ljust(widths[0]), *shown))


def _duration(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds >= 1 else f"{seconds * 1000:.1f} ms"


def _format_time(milliseconds: int) -> str:
    """Format a timestamp as local time, with the date unless it is today."""
    when, now = datetime.fromtimestamp(milliseconds / 1000), datetime.now()
    return when.strftime("%H:%M:%S" if when.date() == now.date() else "%Y-%m-%d %H:%M:%S")


# --- entity details -------------------------------------------------------------------------------


def entity_lines(found: Json) -> Iterator[str]:
    """Yield the lines for an entity in one state machine, or for its data in a cell without one."""
    found = _escaped(found)
    if "state" not in found:
        yield f"{found['id']} in {found['cell']}"
    else:
        since = f" since {_format_time(found['since'])}" if found["since"] else ""
        yield f"{found['id']}: {found['lifecycle']} '{found['state']}'{since}"
        if found["may_go"]:
            yield f"  valid transitions: {', '.join(found['may_go'])}"
        for step in found["history"]:
            by = f" for {step['by']}" if step["by"] else ""
            node = f" on {step['node']}" if step["node"] else ""
            at = _format_time(step["at"])
            line = f" (line {step['line']})" if "line" in step else ""
            cause = step.get("reason", step["handler"])
            yield f"  {at}  {step['state']}{line}  {cause}{by}{node}".rstrip()
            yield from (f"      {reason}" for reason in step.get("failures", ()))
        yield from _run_lines(found["run"]) if "run" in found else ()
    yield from (f"  {name} = {value}" for name, value in found["data"].items())


def _run_lines(run: Json) -> Iterator[str]:
    if run.get("user"):
        yield f"  acts as {run['user']}"
    if run["aborting"]:
        yield "  aborting"
    for failure in run["failures"]:
        due = failure["retry_at"]
        outlook = "parked" if due is None else f"retry at {_format_time(due)}"
        yield f"  attempt {failure['attempts']} failed, {outlook}: {failure['error']}"
    yield from (f"  let {name} = {value}" for name, value in run["variables"].items())
