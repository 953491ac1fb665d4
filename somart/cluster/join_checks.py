"""Checks whether a program and its data directory may join a cluster.

The checks run before the directory is opened, so a rejected node leaves it unchanged.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from ..core.errors import SomaError
from ..core.node.single_node import REMOVE_SEEDS, replicas_of
from .data_preflight import DataPreflight
from .eventual.standalone_import import quarantine_database
from .seed_probe import probe_seeds
lazy from ..core.node.options import ServeOptions
lazy from ..core.protocols.wire.cluster_options import ClusterOptions
lazy from ..core.txn.program import ProgramSpec

_CHOICES = "use --merge to add it to the cluster, or --discard-local to archive it"
_DISCARD = "use --discard-local to archive it"


class BootError(Exception):
    """The node cannot start as a cluster member. The message is for the user."""


def has_peers(spec: ProgramSpec, options: ServeOptions) -> bool:
    """Return whether a node has seeds or other members."""
    if options.cluster.join or options.cluster.own_seed:
        return True
    return DataPreflight(spec, options.data, counted=False).member


def resolve_seeds(spec: ProgramSpec, options: ServeOptions) -> ClusterOptions:
    """Return options with which a first seed tries to join the others, unless it has data.

    Standalone or restored data founds a cluster only if every seed replies that it has none.
    `other_seeds` remains only if the node waits for all replies. Raises BootError.
    """
    cluster, folder = options.cluster, options.data
    if not cluster.other_seeds:
        return cluster
    if DataPreflight(spec, folder, counted=False).has_cluster:
        return replace(cluster, other_seeds=())
    brought = DataPreflight(spec, folder)
    if not brought.total:
        return replace(cluster, join=cluster.other_seeds, local_data="ask")
    replies = probe_seeds(cluster)
    members = [seed for seed in cluster.other_seeds if replies.get(seed)]
    silent = [seed for seed in cluster.other_seeds if seed not in replies]
    if silent and not members:
        raise BootError(
            f"this node has existing data, {brought}, and cannot tell whether a cluster exists at "
            f"{', '.join(silent)}: start or repair those seeds first, or, only if no node of an "
            f"earlier cluster can return, start this node once with SOMA_SEEDS={cluster.own_seed}"
        )
    if members and cluster.local_data == "ask":
        raise BootError(
            f"a cluster is running at {', '.join(members)}, and this node has existing data, "
            f"{brought}: {_DISCARD if brought.strong else _CHOICES}. To found a new cluster with "
            "this data, first stop all nodes of that one and empty their data directories"
        )
    return replace(cluster, join=cluster.other_seeds if members else (), other_seeds=())


def prepare(spec: ProgramSpec, options: ServeOptions, log: Callable[[str], None]) -> None:
    """Prepare the data directory for joining, rejoining or founding a cluster.

    Raises BootError, without changing anything, if the node cannot join or needs an option that
    says what to do with its data.
    """
    if options.cluster.join:
        _validate_data(spec, options, log)
    brought = DataPreflight(spec, options.data, counted=False)
    if brought.never_admitted:
        if not options.cluster.own_seed:  # the cluster that it was to join may well exist
            raise BootError(
                "this node was told to join a cluster, which has not admitted it yet: start it "
                "with --join or its seeds again. To found a new cluster instead, start it once "
                f"with only its own address as a seed, as in SOMA_SEEDS=localhost:{options.port}"
            )
        brought.forget_cluster()
    _validate_scale(spec, brought, log)
    if brought.member and replicas_of(spec) <= 1:  # with more, the compiler has checked this
        _reject_unshared_cells(spec)
    _end_outdated_cluster(spec, brought)


def _reject_unshared_cells(spec: ProgramSpec) -> None:
    """Raise BootError if a cell's data would differ from node to node without being `local`."""
    for cell in spec.all_cells:
        if cell.soma_kind != "cell" or cell.soma_scale is not None or cell.soma_local:
            continue
        has_slots = any(slot.shared for slot in cell.soma_slots.values())
        if has_slots or cell.soma_machines or cell.soma_stores:
            raise BootError(
                "this node belongs to a cluster, in which each node would have its own data of "
                f"cell '{cell.soma_name}': share it with `scale`. If each node should have its "
                f"own, declare it `cell {cell.soma_name} [local]`"
            )


def _end_outdated_cluster(spec: ProgramSpec, data: DataPreflight) -> None:
    """Let a lone member found a new cluster with its data, since one cannot gain or lose Raft."""
    try:
        if data.needs_new_cluster(spec):
            data.forget_cluster()
    except SomaError as error:
        raise BootError(f"{error}. Do that with the program's previous `scale`") from error


def _validate_scale(spec: ProgramSpec, data: DataPreflight, log: Callable[[str], None]) -> None:
    """Check the part of the schema that cannot wait until replication has started."""
    with suppress(SomaError):  # the engine reports a locked or damaged directory
        if changes := data.breaking_changes(spec):
            reasons = "\n  ".join(changes)
            raise BootError(f"the stored data is incompatible with this program: {reasons}")


def validate_program(spec: ProgramSpec, options: ServeOptions) -> None:
    """Reject a program that allows only one node."""
    if replicas_of(spec) == 1 and not DataPreflight(spec, options.data).member:
        raise BootError(
            "this program cannot join a cluster: `scale` declares `replicas: 1`, which allows "
            f"only one node. Declare more replicas on all nodes, or {REMOVE_SEEDS}"
        )


def _validate_data(spec: ProgramSpec, options: ServeOptions, log: Callable[[str], None]) -> None:
    """Merge or quarantine a joining node's data as the options say, or raise BootError."""
    folder, order = options.data, options.cluster.local_data
    brought = DataPreflight(spec, folder)
    if brought.member:
        return
    if order == "discard":
        archive = quarantine_database(folder)
        if archive is not None:
            log(f"cluster: this node's data was archived in '{archive}'")
        return
    if brought.total and order == "ask":
        raise BootError(f"this node has existing data, {brought}: {_CHOICES}")
    if brought.strong:
        raise BootError(
            f"this node has existing data, {brought}, and strong memory cannot be merged: "
            f"{_DISCARD}"
        )
    if brought.total:
        log(f"cluster: merging this node's existing data, {brought}")
    brought.forget_cluster()
