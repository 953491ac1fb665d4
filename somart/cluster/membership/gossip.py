"""The queue of membership updates to disseminate (SWIM paper §4.1)."""

from __future__ import annotations

from collections.abc import Callable

from ...protocols.wire.messages import MemberState


class GossipQueue:
    """Membership updates, each of which is sent about `log2(members) + 2` times.

    Each copy goes to a random member. Once every member has sent L copies, only a fraction e^-L
    lack the update, at any cluster size. Member table sync reaches the rest.
    """

    def __init__(self, state_of: Callable[[str], MemberState]) -> None:
        self._state_of = state_of
        self._sent: dict[str, int] = {}  # oldest change first

    def __bool__(self) -> bool:
        return bool(self._sent)

    def add(self, id: str) -> None:
        """Queue an update for a member whose state has changed."""
        self._sent.pop(id, None)
        self._sent[id] = 0

    def take(self, receiver: str, most: int, members: int) -> list[MemberState]:
        """Return up to `most` updates for `receiver`, preferring the least sent, then newest."""
        if not self._sent:
            return []
        ids = [id for id in reversed(self._sent) if id != receiver]
        if len(ids) > most:
            ids = sorted(ids, key=self._sent.__getitem__)[:most]
        enough = members.bit_length() + 2
        for id in [*ids, receiver]:  # count the receiver's own update too, or it might never expire
            if id in self._sent:
                self._sent[id] += 1
                if self._sent[id] >= enough:
                    del self._sent[id]
        return [self._state_of(id) for id in ids]
