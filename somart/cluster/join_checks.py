"""Which programs and data directories may join a cluster.

Decided while its data directory is closed, so that a node that is refused leaves it as it was.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from ..backends.eventual.standalone_import import quarantine_database
from .data_preflight import DataPreflight
from .single_node import replicas_of

if TYPE_CHECKING:
    from ..model.program_spec import ProgramSpec
    from ..node.options import ServeOptions

_CHOICES = "--merge takes them into the cluster, --discard-local sets them aside"
_SEEDS = "leave --join out (or SOMA_SEEDS, or seeds in soma.toml)"


class BootError(Exception):
    """The node cannot become one of a cluster; the text is for the terminal."""


def prepare(spec: ProgramSpec, options: ServeOptions, log: Callable[[str], None]) -> None:
    """Prepares the data directory for a node that joins, returns or founds a cluster.

    Raises BootError, and leaves all as it is, when the node cannot join, or only with an option
    that says what becomes of its data.
    """
    if options.cluster.join:
        _validate_data(spec, options, log)
        return
    brought = DataPreflight(spec, options.data, counted=False)
    if brought.in_vain:  # nobody let it in, and now it shall be a cluster of its own
        brought.forget_cluster()


def validate_program(spec: ProgramSpec, options: ServeOptions) -> None:
    """Refuses programs whose nodes would share nothing: each would serve its own data."""
    replicas = replicas_of(spec)
    if not replicas:
        raise BootError(
            "this program cannot join others: no cell has a `scale` section, so every node would "
            "answer from memory of its own. Say how many nodes share it, as in "
            f"`scale {{ replicas: 3, consistency: strong }}`, or {_SEEDS}"
        )
    if replicas == 1 and options.etcd is None and not DataPreflight(spec, options.data).member:
        raise BootError(
            "this program cannot join others: `scale` says `replicas: 1`, which is one node that "
            f"lets nobody in. Declare more replicas, for all nodes, or {_SEEDS}"
        )


def _validate_data(spec: ProgramSpec, options: ServeOptions, log: Callable[[str], None]) -> None:
    """Merges data that a joining node brings, or sets them aside, as the options say; without such
    an option it refuses."""
    folder, order = options.data, options.cluster.local_data
    brought = DataPreflight(spec, folder)
    if brought.member:
        return
    if order == "discard":
        kept = quarantine_database(folder)
        if kept is not None:
            log(f"cluster: the data of this node are set aside in '{kept}'")
        return
    if brought.total and order == "ask":
        raise BootError(f"this node brings data of its own, {brought}: {_CHOICES}")
    if brought.strong:
        raise BootError(
            f"this node brings data of its own, {brought}, and strong memory cannot be "
            "merged: --discard-local sets them aside"
        )
    if brought.total:
        log(f"cluster: this node merges data of its own, {brought}")
    brought.forget_cluster()
