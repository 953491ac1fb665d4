"""Timers in a cluster: the lowest live id leads, leadership moves, and each `after` runs once."""

import pytest

from somart.cluster.replication.status import status_of
from somart.cluster.replication.timer_owner import TimerOwnership
from somart.core.protocols.wire.messages import TimerRan
from tests.backends.cluster_unit.core_network import cluster


@pytest.mark.slow
def test_exactly_one_node_leads_and_the_next_one_takes_over() -> None:
    net = cluster(3)
    assert [host.core.schedules.leads for host in net.living] == [True, False, False]
    net.hosts["n1"].crash()
    net.until(lambda: net.hosts["n2"].core.schedules.leads)
    assert not net.hosts["n3"].core.schedules.leads
    net.hosts["n1"].start()
    net.until(net.formed)
    assert [host.core.schedules.leads for host in net.living] == [True, False, False]


@pytest.mark.slow
def test_each_side_of_a_partition_has_a_leader() -> None:
    net = cluster(3)
    net.cut(["n1"], ["n2", "n3"])
    net.until(lambda: net.hosts["n2"].core.schedules.leads)
    assert [host.core.schedules.leads for host in net.living] == [True, True, False]


def test_an_after_timer_runs_once_and_only_on_the_leader() -> None:
    leader = "a"
    a, b = TimerOwnership("a", lambda: leader), TimerOwnership("b", lambda: leader)
    assert a.after_due("t")
    assert not a.after_due("t")  # it is running
    assert not b.after_due("t")
    b.on_timer_ran(a.after_ran("t"))
    leader = "b"
    assert a.take_over_timers() == []
    assert b.take_over_timers() == []
    assert not b.after_due("t")


def test_a_new_leader_runs_overdue_timers() -> None:
    leader = "a"
    b = TimerOwnership("b", lambda: leader)
    assert b.take_over_timers() == []
    assert not b.after_due("run")
    assert not b.after_due("lost")
    b.on_timer_ran(TimerRan("run"))
    leader = "b"
    assert b.take_over_timers() == ["lost"]
    assert b.take_over_timers() == []
    assert not b.after_due("lost")
    assert b.after_ran("lost") == TimerRan("lost")
    assert b.announcements() == [TimerRan("run"), TimerRan("lost")]


def test_a_reelected_leader_runs_overdue_timers() -> None:
    leader = "b"
    b = TimerOwnership("b", lambda: leader)
    assert b.take_over_timers() == []
    leader = "a"
    assert b.take_over_timers() == []
    assert not b.after_due("t")
    leader = "b"
    assert b.take_over_timers() == ["t"]


def test_a_new_node_learns_which_timers_have_run() -> None:
    net = cluster(2)
    message = net.hosts["n1"].core.schedules.after_ran("t")
    net.hosts["n1"].do(lambda core: core.context.send("n2", message))
    late = net.add("n0", "n1")
    net.until(net.formed)
    assert late.core.schedules.leads
    assert not late.core.schedules.after_due("t")


@pytest.mark.slow
def test_the_status_shows_members_lag_and_phase() -> None:
    net = cluster(3)
    status = status_of(net.hosts["n1"].core)
    assert status["node"] == "n1"
    assert status["leader"] == "n1"
    assert status["term"] is None
    members = status["members"]
    assert isinstance(members, list)
    assert [(m["id"], m["address"], m["status"]) for m in members] == [
        ("n1", "n1", "alive"),
        ("n2", "n2", "alive"),
        ("n3", "n3", "alive"),
    ]
    assert sum(m["share"] for m in members) == 1
    net.until(lambda: status_of(net.hosts["n1"].core)["phase"] == "distributed")
    net.hosts["n3"].crash()
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.run(20_000)
    status = status_of(net.hosts["n1"].core)
    assert status["phase"] == "partitioned"
    members = status["members"]
    assert isinstance(members, list)
    dead = members[2]
    assert (dead["status"], dead["outbox"], dead["linked"]) == ("dead", 1, False)
    assert dead["lag_ms"] == 20_000
    net.hosts["n3"].start()
    net.until(lambda: status_of(net.hosts["n1"].core)["phase"] == "recovering")
    net.until(lambda: status_of(net.hosts["n1"].core)["phase"] == "distributed")
    assert status_of(net.hosts["n1"].core)["outbox"] == 0


def test_a_single_node_reports_the_single_phase() -> None:
    net = cluster(1)
    assert status_of(net.hosts["n1"].core)["phase"] == "single"
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.run(100)
    assert status_of(net.hosts["n1"].core)["outbox"] == 0
