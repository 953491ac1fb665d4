"""`cluster status`, `cluster remove` and `cluster leave`: over the bus of a running node."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .dialling import Door, with_bus
from .terminal import report, say

if TYPE_CHECKING:
    from somart.cluster.bus.channel import Channel
    from somart.wire.messages import Message

ANSWER_SECONDS = 10.0
LEAVE_SECONDS = 200.0
"""A node that leaves gives its vote back, lets its clients finish, and hands its data over: each of
these has a bound of its own (`somart/cluster/leaving.py`)."""
_HEAD = ("node", "status", "bus", "ring", "share", "unsent", "lag", "last sync")


def show_status(door: Door, as_json: bool) -> int:
    """Prints the cluster as the node at that bus or HTTP address sees it."""
    from somart.wire.messages import Status

    answers: list[Status] = []

    async def use(channel: Channel) -> None:
        await ask(channel, None, Status, answers)

    code = with_bus(door, "status", use)
    if code or not answers:
        return unanswered(door, code)
    if as_json:
        say(answers[0].json)
    else:
        _print_status(json.loads(answers[0].json))
    return 0


def command(door: Door, name: str, member: str = "") -> int:
    """Has a node carry out a command of an operator; prints what has become of it."""
    from somart.wire.messages import Command, Done

    answers: list[Done] = []
    seconds = LEAVE_SECONDS if name in ("leave", "recover") else ANSWER_SECONDS

    async def use(channel: Channel) -> None:
        await ask(channel, Command(name, member), Done, answers, seconds)

    code = with_bus(door, "admin", use)
    if code or not answers:
        return unanswered(door, code)
    done = answers[0]
    if done.refused:
        report(done.text)
        return 1
    say(done.text)
    return 0


async def ask(
    channel: Channel,
    question: Message | None,
    kind: type[Any],
    answers: list[Any],
    seconds: float = ANSWER_SECONDS,
) -> None:
    """Waits for the first message of a kind, the end of the link, or long enough."""
    import trio

    async def receive(batch: Sequence[tuple[Message, int]]) -> None:
        answers.extend(message for message, _ in batch if isinstance(message, kind))
        if answers:
            channel.finish()

    if question is not None:
        channel.send(question)
    with trio.move_on_after(seconds):
        await channel.run(receive)


def unanswered(door: Door, code: int) -> int:
    """Says that nobody has answered, unless that has been said; gives the exit code."""
    if not code:
        report(f"no answer from {door.address}")
    return code or 1


# --- printing ------------------------------------------------------------------------------------


def verdict(status: Mapping[str, Any]) -> str:
    """What matters first: whether writes are taken, and how many more nodes may fail."""
    members = status["members"]
    alive = sum(member["status"] == "alive" for member in members)
    consensus = status.get("consensus")
    if consensus:
        here, voters = consensus["present"], len(consensus["voters"])
        count = f"{here} of {voters}"
        if here < voters // 2 + 1:
            return f"{count}: writes are refused, a majority is missing"
        if not status["leader"]:
            return f"{count}: writes are refused until there is a leader"
        spare = consensus["tolerates"]
        return f"{count}: writes are taken, {spare or 'no'} more may fail"
    if len(members) == 1:
        return "one node, alone"
    missing = ", and reach the others later" if alive < len(members) else ""
    return f"{alive} of {len(members)}: writes are taken{missing}"


def _print_status(status: Mapping[str, Any]) -> None:
    say(verdict(status))
    term = "" if status.get("term") is None else f", term {status['term']}"
    say(f"node {status['node']}: {status['phase']}{'' if status['ready'] else ', catching up'}")
    if status.get("cluster"):
        say(f"cluster {status['cluster']}")
    say(f"leader {status['leader'] or 'unknown'}{term}")
    consensus = status.get("consensus")
    if consensus:
        say(f"consensus {consensus['summary']}, revision {consensus['revision']}")
    say("")
    rows = [_HEAD, *(_row(member) for member in status["members"])]
    widths = [max(len(row[column]) for row in rows) for column in range(len(_HEAD))]
    for row in rows:
        shown = "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))
        say(shown.rstrip())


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
