"""The part of a node's options (`node/options.py`) that configures its cluster membership."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from ..backends.etcd.settings import EtcdOptions
from ..protocols.wire.cluster_options import ClusterOptions


class MemberOptions(Protocol):
    """A read-only view of `ServeOptions`."""

    @property
    def data(self) -> Path: ...

    @property
    def cache(self) -> int: ...

    @property
    def node_id(self) -> str | None: ...

    @property
    def cluster(self) -> ClusterOptions: ...

    @property
    def etcd(self) -> EtcdOptions | None: ...
