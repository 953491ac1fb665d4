"""Fills gaps in entity histories by fetching them from peers (design/storage.md).

A batch carries only an entity's latest transition. If the previous one is never delivered,
anti-entropy cannot notice, because the states are equal. So a node that receives a transition that
does not follow its own history requests the whole history.
"""

from itertools import islice

from ...core.base import limits
from ...core.protocols.wire.messages import Get, GetReply
from .context import ReplicationContext

Entity = tuple[str, str]
"""An entity's state table and key."""


class HistorySync:
    """Tracks and fetches the histories that have gaps."""

    def __init__(self, context: ReplicationContext) -> None:
        self._context = context
        self._lacking: dict[Entity, str] = {}
        """Per entity, a peer that has its history. The most recently requested is last."""
        self._requested: dict[int, Entity] = {}

    def lacks(self, peer: str, entities: list[Entity]) -> None:
        """Record that `peer` knows of transitions of `entities` that are missing here."""
        if len(self._lacking) < limits.LACKING_HISTORIES:
            self._lacking.update(dict.fromkeys(entities, peer))

    def step(self) -> None:
        """Request some of the histories, from another member if the peer is disconnected.

        Requests without a response by the next step are retried later.
        """
        context = self._context
        self._requested = {}
        if not self._lacking:
            return
        linked = [peer for peer in context.others() if peer in context.linked]
        if not linked:
            return
        for entity in list(islice(self._lacking, limits.HISTORY_GAPS)):
            peer = self._lacking.pop(entity)
            self._lacking[entity] = peer  # move it to the end, so that all get their turn
            request = context.next_request_id()
            self._requested[request] = entity
            context.send(peer if peer in linked else linked[0], Get(request, *entity, {}))

    def on_response(self, reply: GetReply) -> bool:
        """Merge the history in a response. Return False if it belongs to another request."""
        entity = self._requested.pop(reply.request, None)
        if entity is None:
            return False
        self._lacking.pop(entity, None)
        if reply.write is not None:
            self._context.replica.merge_history(reply.write)
        return True
