"""When a node has to catch up before it counts as distributed again."""

from somart.cluster.replication.catch_up import CatchUpTracker


def caught_up(*others: str) -> CatchUpTracker:
    """A node that has compared all with its members."""
    members = len(others) + 1
    standing = CatchUpTracker(members)
    standing.update(members, members, list(others), "eventual")
    for other in others:
        standing.on_synced(other, members, members, "eventual")
    return standing


def test_a_node_that_has_synced_with_all_does_not_lag() -> None:
    assert not caught_up("b", "c").behind
    assert not CatchUpTracker(1).behind


def test_one_member_leaves_and_another_joins_in_one_update() -> None:
    standing = caught_up("b", "c")
    standing.update(3, 3, ["b", "d"], "eventual")
    assert standing.behind
    standing.on_synced("d", 3, 3, "eventual")
    assert standing.behind
    standing.on_synced("b", 3, 3, "eventual")
    assert not standing.behind


def test_a_leaving_member_causes_no_lag() -> None:
    standing = caught_up("b", "c")
    standing.update(2, 2, ["b"], "eventual")
    assert not standing.behind
