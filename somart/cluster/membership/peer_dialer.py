"""Tracks the addresses to dial: the seeds and all members that are not connected.

Dead and stopped members are dialled too, which heals partitions and finds a founder that has lost
its disk. Dialling stops when the member connects or is no longer expected (`cluster_id.py`), or
when another member is connected at its address.
"""

from collections.abc import Iterable, Sequence
from typing import Protocol

from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.io_actions import Dial, Output, Undial


class DialContext(Protocol):
    """The membership queries that the dialer needs."""

    def is_linked(self, id: str) -> bool:
        """Return whether a member is connected."""

    def should_dial(self, id: str) -> bool:
        """Return whether a disconnected member is due to be dialled."""


def dial_delay_ms(config: ClusterConfig, me: str, other: str) -> int:
    """Return how long to wait before dialling a new member, which normally dials first."""
    return config.probe_timeout_ms * (2 if me < other else 4)


class DialTargets:
    """The addresses to dial and their members. Changes append `Dial` or `Undial` to `outputs`."""

    def __init__(
        self, own_address: str, seeds: Iterable[str], outputs: list[Output], membership: DialContext
    ) -> None:
        self._own_address = own_address
        self._outputs = outputs
        self._membership = membership
        self._members: dict[str, list[str]] = {}
        """The ids of the members last known at each address."""
        self._seeds: dict[str, str] = {seed: "" for seed in seeds if seed != own_address}
        """Per seed address, the connected peer that it has led to, or "" if there is none."""
        self._reached: dict[str, list[str]] = {}
        """Per connected peer, the seed addresses that have led to it."""
        self._dialling: dict[str, None] = {}
        for seed in self._seeds:
            self.review(seed)

    def review(self, address: str) -> None:
        """Start or stop dialling `address` after a change that affects it."""
        wanted = self._is_wanted(address)
        if wanted and address not in self._dialling:
            self._dialling[address] = None
            self._outputs.append(Dial(address))
        elif not wanted and address in self._dialling:
            del self._dialling[address]
            self._outputs.append(Undial(address))

    def moved(self, id: str, old: str, new: str) -> None:
        """Record a member's change of address. `old` is empty for a new member."""
        if old:
            self._members[old].remove(id)
            self.review(old)
        self._members.setdefault(new, []).append(id)

    def reached(self, peer: str, address: str) -> None:
        """Record that dialling `address` led to `peer`.

        A seed may be an alias of a member's address, and is not dialled while that member is
        connected.
        """
        if self._seeds.get(address) == "":
            self._seeds[address] = peer
            self._reached.setdefault(peer, []).append(address)
            self.review(address)

    def lost(self, peer: str) -> None:
        """Resume dialling the seeds that led to a now disconnected peer."""
        for address in self._reached.pop(peer, []):
            self._seeds[address] = ""
            self.review(address)

    def is_seed(self, address: str) -> bool:
        """Return whether `address` is a seed."""
        return address in self._seeds

    def is_seed_for(self, address: str, id: str) -> bool:
        """Return whether `address` is a seed that may lead to a member, which is not connected."""
        return self.is_seed(address) and not self._membership.is_linked(id)

    def members_at(self, address: str) -> Sequence[str]:
        """Return the members last known at `address`, most recent last."""
        return self._members.get(address, ())

    def shared(self) -> list[Sequence[str]]:
        """Return the members of each address that has more than one."""
        return [ids for ids in self._members.values() if len(ids) > 1]

    def stop(self) -> None:
        """Stop all dialling."""
        for address in list(self._dialling):
            del self._dialling[address]
            self._outputs.append(Undial(address))
        self._seeds.clear()

    def _is_wanted(self, address: str) -> bool:
        """Return whether to dial `address`: nobody is connected there, and a seed or member is."""
        if address == self._own_address or not address:
            return False
        ids = self._members.get(address, ())
        if any(self._membership.is_linked(id) for id in ids):
            return False
        return self._seeds.get(address) == "" or any(self._membership.should_dial(id) for id in ids)
