"""The simulated disk loses or keeps only what a real one could."""

from random import Random

from somart.sim.disk import SimulatedDisk

CHANGES = {("rows", "a"): ("a", "1", "i", 0, 0)}


def tables_after_a_crash(seed, is_late):
    disk = SimulatedDisk(Random(seed))
    disk.open()
    if is_late:
        disk.crash()
    disk.begin(CHANGES)
    if is_late:
        disk.open()
    disk.crash()
    return disk.tables


def test_a_crash_may_keep_the_commit_in_progress():
    assert {bool(tables_after_a_crash(seed, False)) for seed in range(20)} == {False, True}


def test_a_commit_that_begins_after_a_crash_never_appears():
    assert not any(tables_after_a_crash(seed, True) for seed in range(20))
