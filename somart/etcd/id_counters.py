"""The keys in etcd that hold the highest reserved id of each counter."""

from __future__ import annotations

import trio

from .client import EtcdClient, EtcdError, from_wire, to_wire
from .mirror import EtcdMirror

IDS = "!ids/"


class IdCounters:
    """Reserves ids by compare-and-swap."""

    def __init__(self, client: EtcdClient, mirror: EtcdMirror) -> None:
        self._client = client
        self._mirror = mirror
        self._known: dict[str, tuple[int, str]] = {}
        """Each counter's value and revision, as last seen. They only save a request."""

    async def reserve(self, counter: str, floor: int, count: int, seconds: float) -> int:
        """Reserve some ids above `floor` and all earlier ones, and return the last of them.

        Raises EtcdError. A request that is sent twice fails its comparison, and only skips ids.
        """
        key = self._mirror.wire(IDS + counter)
        deadline = trio.current_time() + seconds
        while (left := deadline - trio.current_time()) > 0:
            value, revision = self._known.get(counter, (0, "0"))
            last = max(value, floor) + count
            is_unchanged = {"key": key, "target": "MOD", "result": "EQUAL"}
            message = {
                "compare": [{**is_unchanged, "mod_revision": revision}],
                "success": [{"request_put": {"key": key, "value": to_wire(str(last))}}],
                "failure": [{"request_range": {"key": key}}],
            }
            response = await self._client.call_with_retries("kv/txn", message, left)
            if response.get("succeeded"):
                self._known[counter] = last, str(response["header"]["revision"])
                return last
            self._known.pop(counter, None)
            for pair in response["responses"][0]["response_range"].get("kvs", []):
                self._known[counter] = int(from_wire(pair["value"])), pair["mod_revision"]
        raise EtcdError(f"other nodes kept changing the counter {counter}", sent=False)
