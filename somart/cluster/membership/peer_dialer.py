"""Which addresses a node tries to have a link with: seeds, and all members that it has none with.

Dead members are dialled, too: that is how partitions heal. Dialling an address ends when there is a
link, when the member has left or was removed, or when another one lives at its address.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol

from ...protocols.wire.cluster_config import ClusterConfig
from ...protocols.wire.io_actions import Dial, Output, Undial


class DialContext(Protocol):
    """What dialling needs to know of members."""

    def is_linked(self, id: str) -> bool:
        """Whether there is a link with a member."""

    def should_dial(self, id: str) -> bool:
        """Whether it is time that a member without a link is dialled."""


def dial_delay_ms(config: ClusterConfig, me: str, other: str) -> int:
    """How many ms this node waits for a new member to dial it, as new members dial everybody."""
    return config.probe_timeout_ms * (2 if me < other else 4)


class DialTargets:
    """The addresses wanted, the members at each; `outputs` gets a `Dial` or `Undial` when one comes
    or goes."""

    def __init__(
        self, own: str, seeds: Iterable[str], outputs: list[Output], around: DialContext
    ) -> None:
        self._own = own
        self._outputs = outputs
        self._around = around
        self._members: dict[str, list[str]] = {}
        self._seeds: dict[str, str] = {seed: "" for seed in seeds if seed != own}
        self._reached: dict[str, list[str]] = {}
        self._wanted: dict[str, None] = {}
        for seed in self._seeds:
            self.review(seed)

    def review(self, address: str) -> None:
        """Something about the address has changed: begins or ends dialling it."""
        wanted = self._is_wanted(address)
        if wanted and address not in self._wanted:
            self._wanted[address] = None
            self._outputs.append(Dial(address))
        elif not wanted and address in self._wanted:
            del self._wanted[address]
            self._outputs.append(Undial(address))

    def moved(self, id: str, old: str, new: str) -> None:
        """A member has moved from the address `old` to `new`; `old` is empty for a new member."""
        if old:
            self._members[old].remove(id)
            self.review(old)
        self._members.setdefault(new, []).append(id)

    def reached(self, peer: str, address: str) -> None:
        """There is a link with a peer now, and dialling `address` led to it. A seed may be another
        name for a member's address: it is not dialled while that member has a link."""
        if self._seeds.get(address) == "":
            self._seeds[address] = peer
            self._reached.setdefault(peer, []).append(address)
            self.review(address)

    def lost(self, peer: str) -> None:
        """The link with a peer has gone."""
        for address in self._reached.pop(peer, []):
            self._seeds[address] = ""
            self.review(address)

    def is_seed(self, address: str) -> bool:
        """Whether this node was told to join whoever is there."""
        return address in self._seeds

    def members_at(self, address: str) -> Sequence[str]:
        """The members whose last known address this is, the latest one last."""
        return self._members.get(address, ())

    def shared(self) -> list[Sequence[str]]:
        """The members at each address where more than one has lived."""
        return [ids for ids in self._members.values() if len(ids) > 1]

    def stop(self) -> None:
        """Ends all dialling."""
        for address in list(self._wanted):
            del self._wanted[address]
            self._outputs.append(Undial(address))
        self._seeds.clear()

    def _is_wanted(self, address: str) -> bool:
        if address == self._own or not address:
            return False
        ids = self._members.get(address, ())
        if any(self._around.is_linked(id) for id in ids):
            return False
        return self._seeds.get(address) == "" or any(self._around.should_dial(id) for id in ids)
