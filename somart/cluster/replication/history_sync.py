"""Histories with a gap, and asking others for them (decision 031).

A batch has only the newest step of an entity. If the one before it is in no batch that will come,
comparing cannot find that out any more: the states are the same. So whoever gets a step that does
not follow upon what it has asks for the whole history.
"""

from __future__ import annotations

from itertools import islice

from ...base import limits
from ...protocols.wire.messages import Get, GetReply
from .context import ReplicationContext

Entity = tuple[str, str]
"""The table of its state, and its key."""


class HistorySync:
    """The entities whose histories this node is to ask for."""

    def __init__(self, context: ReplicationContext) -> None:
        self._context = context
        self._lacking: dict[Entity, str] = {}
        """Each with a peer that has its history; the one that was asked for last is at the end."""
        self._asked: dict[int, Entity] = {}

    def lacks(self, peer: str, entities: list[Entity]) -> None:
        """These have made steps that a peer knows of, and that have not come here."""
        if len(self._lacking) < limits.LACKING_HISTORIES:
            self._lacking.update(dict.fromkeys(entities, peer))

    def step(self) -> None:
        """Asks for some of them, another member if that peer is away. Who is not answered until
        the next step is asked for again later."""
        context, self._asked = self._context, {}
        linked = (
            [peer for peer in context.others() if peer in context.linked] if self._lacking else []
        )
        for entity in list(islice(self._lacking, limits.ASKED_HISTORIES if linked else 0)):
            peer = self._lacking[entity] = self._lacking.pop(entity)
            request = context.number()
            self._asked[request] = entity
            context.send(peer if peer in linked else linked[0], Get(request, *entity, {}))

    def answered(self, reply: GetReply) -> bool:
        """Takes the history in an answer. False if that was to another question."""
        entity = self._asked.pop(reply.request, None)
        if entity is None:
            return False
        self._lacking.pop(entity, None)
        if reply.write is not None:
            self._context.replica.hear(reply.write)
        return True
