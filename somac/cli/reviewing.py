"""`calls list`, `calls retry` and `calls drop`: what a person does about stored calls."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from somart.printable import printable

from .clustering import ask, command, unanswered
from .dialling import MISUSE, Door, with_bus
from .terminal import report, say

if TYPE_CHECKING:
    from somart.cluster.bus.channel import Channel


def show_calls(door: Door, as_json: bool) -> int:
    """Prints the stored calls of the node at that bus or HTTP address."""
    from somart.running.reviewing import LIST
    from somart.wire.messages import Command, Status

    answers: list[Status] = []

    async def use(channel: Channel) -> None:
        await ask(channel, Command(LIST), Status, answers)

    code = with_bus(door, "admin", use)
    if code or not answers:
        return unanswered(door, code)
    if as_json:
        say(answers[0].json)
        return 0
    found = json.loads(answers[0].json)
    say(f"{found['stopped']} for a person, {found['waiting']} on their way")
    for call in found["calls"]:
        _print(call)
    return 0


def mend(door: Door, deed: str, key: str | None, all_of_them: bool) -> int:
    """Has one call tried again or dropped, or all that wait for a person."""
    from somart.running.reviewing import DROP, RETRY

    if (key is None) != all_of_them:
        report("name one KEY of `soma calls list`, or say --all")
        return MISUSE
    return command(door, RETRY if deed == "retry" else DROP, key or "")


def _print(call: Mapping[str, Any]) -> None:
    due = datetime.fromtimestamp(call["due"] / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    when = "" if call["state"] != "waiting" else f", due {due}"
    tried = f", {call['tried']} failed" if call["tried"] else ""
    say(f"{call['key']}  {call['state']}{when}{tried}  {printable(call['call'])}")
    if call["error"]:
        say(f"    {printable(call['error'])}")
