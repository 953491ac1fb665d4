"""What the core uses of the cluster: a `NodeBackend`."""

from collections.abc import Callable

from ..core.node.backend_interface import NodeBackend, NodeContext
from .backend import ClusterBackend

open_backend: Callable[[NodeContext], NodeBackend] = ClusterBackend
