"""Which changes of members are still to be passed on (Das and others 2002, §4.1)."""

from __future__ import annotations

from collections.abc import Callable

from ...protocols.wire.messages import MemberState


class GossipQueue:
    """Changes of members. Each is sent about `log2(members) + 2` times, and then forgotten.

    Each copy goes to a random member. When each member has sent L copies, all but a share of e^-L
    of them have the change, however many there are. Comparing tables brings it to the rest.
    """

    def __init__(self, state_of: Callable[[str], MemberState]) -> None:
        self._state_of = state_of
        self._sent: dict[str, int] = {}  # oldest change first

    def __bool__(self) -> bool:
        return bool(self._sent)

    def add(self, id: str) -> None:
        """The member's state has just changed."""
        self._sent.pop(id, None)
        self._sent[id] = 0

    def take(self, receiver: str, most: int, members: int) -> list[MemberState]:
        """The changes to tell a receiver now: those that were told least often, and of these the
        newest."""
        if not self._sent:
            return []
        ids = [id for id in reversed(self._sent) if id != receiver]
        if len(ids) > most:
            ids = sorted(ids, key=self._sent.__getitem__)[:most]
        enough = members.bit_length() + 2
        for id in [*ids, receiver]:  # the receiver knows its own: counted, lest it waits for ever
            if id in self._sent:
                self._sent[id] += 1
                if self._sent[id] >= enough:
                    del self._sent[id]
        return [self._state_of(id) for id in ids]
