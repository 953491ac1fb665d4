"""Reports events that are checked for every listener, and streams that miss their events."""

from collections.abc import Iterator

from ...analyses.protected_flow import EVENTS, protected_flow
from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...resolve.access.audiences import audience_of, channels_of, named_slot
from ...resolve.access.channels import SentEvent, builtin_calls, may_be_equal, names_in, sent_events
from ...resolve.access.policies import policies_of
from ...resolve.annotations.access_control import PUBLIC
from ...resolve.web.event_offers import Parts, socket_events, socket_handler
from ..context import CheckContext, diagnose

_ALL: Parts = ()
"""Stands for the channels of `sse()`."""


def check_channels(context: CheckContext) -> Iterator[Diagnostic]:
    """Report how the channels of events and those of streams do not fit together."""
    if not context.effects.in_bodies(context.bodies, EVENTS):
        return
    streams, events = dict(_streams(context)), sent_events(context.program)
    for event in (event for event in events if channels_of(event.node) is None):
        is_shared = any(_is_shared(context, event, channel) for channel in streams)
        if is_shared and _has_limited_audience(context, event):
            message = "this event is checked for every listener of a stream that all users share"
            fix = (
                'send it to the channels of its readers, as in `[to "inbox:{user}"]`, and name'
                " them in `sse(…)`; if most listeners may see it, name the shared channel with `to`"
            )
            yield diagnose("W299", message, event.node, fix)
    channels = {*event.channels for event in events}
    for name, node in streams.items():
        is_event_name = len(name) == 1 and any(name in event.names for event in events)
        if is_event_name and not any(may_be_equal(name, channel) for channel in channels):
            message = f"this stream receives no '{name[0]}' events, which go to other channels"
            yield diagnose("W298", message, node, "name the channel that their `to` has")


def _streams(context: CheckContext) -> Iterator[tuple[Parts, n.Node]]:
    """Yield the channels that clients can listen on, each with where it is named."""
    program = context.program
    for body in (body for body in context.bodies if not body.is_test):
        for call in builtin_calls(program, body, "sse"):
            names = [*names_in(program, body, arg) for arg in call.args]
            yield from ((name, call) for name in names or [_ALL])
    if handler := socket_handler(program):
        yield from (((name,), handler) for name in socket_events(program))


def _is_shared(context: CheckContext, event: SentEvent, channel: Parts) -> bool:
    """Return whether all listeners of a stream get an event that has no `to`.

    If both names are computed, they may differ for each user.
    """
    if channel == _ALL:
        return True
    names = [name for name in event.names if may_be_equal(name, channel)]
    if len(channel) > 1:
        is_signal = isinstance(event.node, n.Emit) and bool(
            context.resolution.receivers(event.body.cell, event.node.name)
        )
        return not is_signal and any(len(name) == 1 for name in names)
    # A name of which nothing is known counts only if no other event explains the stream.
    has_sender = any(channel in other.channels for other in sent_events(context.program))
    return any("".join(name) or not has_sender for name in names)


def _has_limited_audience(context: CheckContext, event: SentEvent) -> bool:
    if not policies_of(context.program):
        return False
    flow = protected_flow(context.program)
    if not (audiences := audience_of(event.node)):
        return flow.is_protected(event.body)
    for audience in (audience for audience in audiences if audience.kind != PUBLIC):
        slot = named_slot(context.program, event.body, audience)
        if slot is None or flow.hides(slot[1]):
            return True
    return False
