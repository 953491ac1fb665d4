"""One trial: the program and scenario of a seed, run on a backend and compared with the model."""

import signal
import traceback
from bisect import bisect_left
from collections import ChainMap
from contextlib import contextmanager
from dataclasses import replace
from functools import lru_cache

import pytest

from somac.check import check as check_program
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.base import limits
from somart.sim.failure_minimizer import ddmin
from tests.support.faces import with_faces
from tests.support.programs import compile_program
from tests.system.model.features.base import Mismatch
from tests.system.model.features.slots import VERSIONS
from tests.system.model.history_recorder import History
from tests.system.model.model_checker import check
from tests.system.model.program_generator import Program
from tests.system.model.scenario_generator import Scenario, generate_scenario

BURSTS = 10
MINIMIZER_RUNS = 60
CPU_SECONDS_PER_BURST = 3
"""About thirty times what a run needs."""
SMALL_LIMITS = {
    "VERSIONS_PER_ROW": VERSIONS,
    "ROWS_PER_PAGE": 3,
    "SWEEP_SECONDS": 3.0,
    "POSTGRES_SMALL_VALUE_BYTES": 0,
}
"""Limits that are lowered so that short runs reach them."""
MODELLED = ("E604", "E617", "E650")
"""The model also covers a write after a `try`, a record that omits fields, and merged replicas."""


@lru_cache(maxsize=32)
def _compile(source):
    loaded = load_text(with_faces(source), "generated.cell")
    assert loaded.program is not None, f"{loaded.diagnostics}\n{source}"
    diagnostics = check_program(loaded.program, Manifest())
    errors = [x for x in diagnostics if x.severity is Severity.ERROR and x.code not in MODELLED]
    assert not errors, f"{errors}\n{source}"
    return compile_program(loaded.program)


class _Interrupted(BaseException):
    """Passes through the runtime's handlers for `Exception`."""


@contextmanager
def _cpu_limit(seconds, report):
    """Interrupt the block and report a livelock, which virtual time alone would never end."""
    stacks = []

    def interrupt(_, frame):
        stacks.append(" > ".join(one.name for one in traceback.extract_stack(frame)[-14:]))
        raise _Interrupted

    previous = signal.signal(signal.SIGPROF, interrupt)
    signal.setitimer(signal.ITIMER_PROF, seconds, 1)
    try:
        yield
    except BaseException:  # trio wraps the interruption in exceptions of its own
        if not stacks:
            raise
        report(f"livelock in {stacks[0]}")
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)


class Trial:
    def __init__(self, backend, seed, bursts=BURSTS, crowd=1, kinds=()):
        self.backend, self.seed, self.bursts, self.crowd = backend, seed, bursts, crowd
        self.kinds = kinds
        self.program = Program(seed, backend, kinds)
        self.scenario = generate_scenario(seed, self.program.handlers, backend, bursts, crowd)
        self.history = None

    def _spec(self, upgraded):
        return _compile(self.program.source(upgraded))

    def mismatch(self, scenario=None):
        """Run the scenario. Return how it differs from the model, or "" if it does not."""
        backend, scenario = self.backend, scenario or self.scenario
        seconds = CPU_SECONDS_PER_BURST * self.bursts * self.crowd
        with pytest.MonkeyPatch.context() as patch:
            own_limits = (feature.limits for feature in self.program.features.values())
            for name, value in ChainMap(*own_limits, SMALL_LIMITS).items():
                patch.setattr(limits, name, value)
            self.history = History(scenario.faults)
            with _cpu_limit(seconds, self.history.crashes.append):
                self.history = backend.record(
                    backend, self._spec, self.seed, scenario, self.program
                )
        try:
            check(self.program, self.history, backend)
        except Mismatch as mismatch:
            return str(mismatch)
        return ""

    def report(self, mismatch, runs=MINIMIZER_RUNS):
        """Minimize a failing trial, and return its seed, program and remaining history."""
        smallest = self.scenario, self.history, mismatch

        def still_fails(scenario):
            nonlocal smallest, runs
            runs -= 1
            found = self.mismatch(scenario) if runs >= 0 else ""
            same = found.partition(":")[0] == mismatch.partition(":")[0]
            if same:
                smallest = scenario, self.history, found
            return same

        # Dropping the last clients cannot disturb the timing of the others, so it comes first.
        clients = self.scenario.clients
        bisect_left(
            range(len(clients)),
            True,
            key=lambda count: still_fails(replace(self.scenario, clients=clients[:count])),
        )
        ddmin(self.scenario.faults, lambda kept: still_fails(replace(smallest[0], faults=kept)))
        ddmin(smallest[0].clients, lambda kept: still_fails(replace(smallest[0], clients=kept)))
        requests = [request for client in smallest[0].clients for request in client.requests]
        ddmin(requests, lambda kept: still_fails(_with_requests(smallest[0], kept)))
        return self._describe(*smallest)

    def _describe(self, scenario, history, mismatch):
        events = [(call.at, str(call)[:200]) for call in history.calls]
        events += [(fault.at, str(fault)) for fault in scenario.faults]
        command = f"python -m tests.soak.model_campaign {self.backend.name} 1 {self.seed}"
        command += f" --bursts {self.bursts} --crowd {self.crowd}"
        command += "".join(f" --feature {kind.__name__}" for kind in self.kinds)
        return "\n".join(
            [
                self.program.source(),
                *(f"{at:>7} ms  {text}" for at, text in sorted(events, key=lambda one: one[0])),
                f"\n{mismatch}",
                f"seed {self.seed}; to reproduce: python {command}",
            ]
        )


def _with_requests(scenario, kept):
    clients = [
        client._replace(requests=tuple(one for one in client.requests if one in kept))
        for client in scenario.clients
    ]
    return Scenario(tuple(clients), scenario.faults)
