"""Consensus under faults, for many seeds: `python -m tests.soak.raft_campaign SEEDS [FIRST]`.

Each seed runs three to seven members with clients, whose histories are checked as in
`tests/backends/raft`. Then all nodes of a group lose power at once, SEEDS / 2 times, with real
databases on a disk that loses unsynced writes. Prints statistics and the failing seeds, and saves
their histories to files. With 0 seeds, it only runs 500 power losses.
"""

import sys
import time
from collections import Counter
from pathlib import Path

from somart.sim.history_file import write_history
from tests.backends.raft.fault_plan import group, settle, shake
from tests.backends.raft.power_loss import lose_power

STEPS = 150


def one(seed: int, outcomes: Counter[str]) -> str:
    """Why a seed fails; empty if it does not."""
    clients = group(seed)
    try:
        shake(clients.world, clients, STEPS)
        settle(clients.world, clients)
    except Exception as error:  # whatever it is, it is a finding
        for history in clients.histories():
            path = Path(f"history-{seed}-{history.model.replace(' ', '-')}.jsonl")
            path.write_text("\n".join(write_history(history)) + "\n")
        return f"{type(error).__name__}: {error}"
    outcomes.update(call.outcome for calls in clients.calls.values() for call in calls)
    return ""


def main() -> int:
    """The number of seeds that failed."""
    seeds = int(sys.argv[1]) if len(sys.argv) > 1 else 1_000
    first = int(sys.argv[2]) if len(sys.argv) > 2 else time.time_ns() % 10**6
    began, failed = time.monotonic(), 0
    outcomes: Counter[str] = Counter()
    for seed in range(first, first + seeds):
        why = one(seed, outcomes)
        if why:
            failed += 1
            sys.stdout.write(f"seed {seed} failed: {why}\n")
            sys.stdout.flush()
    told = ", ".join(f"{count} {outcome}" for outcome, count in sorted(outcomes.items()))
    took = time.monotonic() - began
    sys.stdout.write(f"{seeds} seeds from {first}: {failed} failed; {told}; {took:.0f} s\n")
    times, began = seeds // 2 or 500, time.monotonic()
    losses = lose_power(times, first)
    sys.stdout.write(
        f"{times} times power loss: {losses.answered} answers, none lost; {losses.cut} commits "
        f"cut, {losses.kept} of them kept; {time.monotonic() - began:.0f} s\n"
    )
    return failed


if __name__ == "__main__":
    sys.exit(min(main(), 1))
