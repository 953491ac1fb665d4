"""What the cluster uses of etcd: a `Coordinator` that replaces Raft."""

from collections.abc import Callable

from ..cluster.engine import Coordinator
from .engine import EtcdBackend

create_coordinator: Callable[..., Coordinator] = EtcdBackend
