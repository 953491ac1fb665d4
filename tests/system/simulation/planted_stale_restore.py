"""Injected bugs that appear when disks are restored from older copies (design/replicas.md)."""

from somart.cluster.ids.id_allocator import IdAllocator
from somart.cluster.replication.core import ClusterCore
from somart.cluster.replication.stale_restore import StaleRestoreGuard
from tests.system.simulation.bug_injection import Patch, mutant

OLDER = ("older", "older", "crash", "partition", "leave")


@mutant("counters logs lifecycle", faults=OLDER)
def a_start_goes_on_with_the_ids_at_hand(patch: Patch) -> None:
    """Blocks outlive the process, though the data may be an older copy."""
    patch.setattr(IdAllocator, "skip_possibly_used_ids", lambda self: None)


@mutant("counters", faults=OLDER)
def an_older_copy_goes_on_under_its_name(patch: Patch) -> None:
    """Additions after a step back have the numbers of those that others know."""
    patch.setattr(StaleRestoreGuard, "claim", lambda self: None)
    patch.setattr(ClusterCore, "on_stale_evidence", lambda self, evidence: None)
