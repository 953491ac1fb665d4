"""A running node's state in etcd: its lease, its registration, any leadership, and id blocks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
import trio

from .client import NOT_FOUND, EtcdClient, EtcdError, from_wire, to_wire
from .id_blocks import IdBlocks
from .id_counters import IdCounters
from .mirror import LEADER, EtcdMirror

TTL_SECONDS = 5
"""The lifetime of a lease after its last renewal."""
CALL_SECONDS = 2.0
NODES = "!node/"


class EtcdSession:
    """A lease that is renewed continuously, and replaced if it is lost.

    `term` is the revision at which this node became leader, or 0 if it is not the leader.
    """

    def __init__(
        self,
        client: EtcdClient,
        mirror: EtcdMirror,
        node: str,
        ids: IdBlocks,
        note: Callable[[str], None],
        ttl: int = TTL_SECONDS,
    ) -> None:
        self._client = client
        self._mirror = mirror
        self._node = node
        self._ids = ids
        self.counters = IdCounters(client, mirror)
        self._note = note
        self._ttl = ttl
        self.lease = 0
        self.begun = trio.Event()
        """Set while there is a lease."""
        self.about: dict[str, Any] = {}
        """This node's entry in the list of nodes."""
        self.nodes: dict[str, dict[str, Any]] = {}
        self.leader = ""
        self.on_change: Callable[[], None] = _noop
        """Called when the leader or the list of nodes may have changed."""
        self._term = 0
        self._valid_until = 0.0
        self._wakeup = trio.Event()

    @property
    def leads(self) -> bool:
        """Whether this node may run schedules. etcd rejects the writes of a deposed leader."""
        return self._term > 0 and trio.current_time() < self._valid_until

    @property
    def term(self) -> int:
        return self._term if self.leads else 0

    def wake_up(self) -> None:
        """Run the next round early, to fetch ids or a new lease."""
        self._wakeup.set()

    def lost(self, lease: int) -> None:
        """Handle a lease that etcd no longer knows."""
        if lease == self.lease:
            self.lease, self._term = 0, 0
            self.begun = trio.Event()
            self.wake_up()

    async def run(self) -> None:
        """Maintain the session until cancelled, and then revoke the lease."""
        failing = ""
        try:
            while True:
                try:
                    await self._run_once()
                    failing = ""
                except EtcdError as error:
                    if not failing:
                        self._note(f"warning: etcd: {error}")
                    failing = str(error)
                with trio.move_on_after(0.5 if failing else self._ttl / 3):
                    await self._wakeup.wait()
                self._wakeup = trio.Event()
        finally:
            await self._revoke_lease()

    async def _run_once(self) -> None:
        now = trio.current_time()
        if self.lease:
            await self._keep_alive()
        if not self.lease:
            await self._grant_lease()
        self._valid_until = now + self._ttl
        await self._campaign()
        await self._list_nodes()
        for counter in self._ids.counters_to_refill():
            await self._allocate_ids(counter)

    async def _grant_lease(self) -> None:
        response = await self._client.call("lease/grant", {"TTL": str(self._ttl)})
        lease = int(response["ID"])
        about = msgspec.json.encode(self.about).decode()
        await self._client.call_with_retries(
            "kv/put",
            {
                "key": self._mirror.wire(NODES + self._node),
                "value": to_wire(about),
                "lease": str(lease),
            },
            CALL_SECONDS,
        )
        self.lease = lease
        self.begun.set()

    async def _keep_alive(self) -> None:
        lease = self.lease
        try:
            response = await self._client.call_with_retries(
                "lease/keepalive", {"ID": str(lease)}, CALL_SECONDS
            )
        except EtcdError as error:
            if error.code == NOT_FOUND:
                self.lost(lease)
                return
            raise
        if int(response.get("result", {}).get("TTL", 0)) <= 0:
            self.lost(lease)

    async def _campaign(self) -> None:
        """Become the leader if there is none. The leader key lasts as long as its lease."""
        key, mine = self._mirror.wire(LEADER), f"{self._node} {self.lease:x}"
        message = {
            "compare": [
                {"key": key, "target": "CREATE", "result": "EQUAL", "create_revision": "0"}
            ],
            "success": [
                {"request_put": {"key": key, "value": to_wire(mine), "lease": str(self.lease)}},
                {"request_range": {"key": key}},
            ],
            "failure": [{"request_range": {"key": key}}],
        }
        response = await self._client.call_with_retries("kv/txn", message, CALL_SECONDS)
        pairs = response["responses"][-1]["response_range"].get("kvs", [])
        holder = from_wire(pairs[0]["value"]) if pairs else ""
        term = int(pairs[0]["create_revision"]) if holder == mine else 0
        leader = holder.partition(" ")[0]
        if leader and leader != self.leader:
            self._note(f"cluster: '{leader}' leads in term {pairs[0]['create_revision']}")
        self.leader, self._term = leader, term

    async def _list_nodes(self) -> None:
        first = self._mirror.prefix + NODES
        message = {"key": to_wire(first), "range_end": to_wire(first[:-1] + "0")}
        response = await self._client.call_with_retries("kv/range", message, CALL_SECONDS)
        found: dict[str, dict[str, Any]] = {}
        for pair in response.get("kvs", []):
            name = from_wire(pair["key"])[len(first) :]
            found[name] = msgspec.json.decode(from_wire(pair["value"]), type=dict[str, Any])
        self.nodes = found
        self.on_change()

    async def _allocate_ids(self, counter: str) -> None:
        floor, size = self._ids.floor(counter), self._ids.refill_size(counter)
        last = await self.counters.reserve(counter, floor, size, CALL_SECONDS)
        self._ids.took(counter, last - size + 1, last)

    async def _revoke_lease(self) -> None:
        """Revoke the lease, so that other nodes need not wait for it to expire."""
        lease, self.lease, self._term = self.lease, 0, 0
        with trio.move_on_after(1, shield=True):
            try:
                if lease:
                    await self._client.call("lease/revoke", {"ID": str(lease)})
            except EtcdError as error:
                self._note(f"warning: etcd: {error}")


def _noop() -> None:
    return
