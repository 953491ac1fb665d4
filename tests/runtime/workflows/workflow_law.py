"""The law that each run has the effects of its sequential reading, before and after a restore."""

import tempfile
from collections import Counter
from dataclasses import replace
from functools import cache, partial
from itertools import groupby
from pathlib import Path
from random import Random

import pytest
import trio

from somart.core.backends.backup_file import BackupReader
from somart.core.base import limits
from somart.core.context.job_context import ATTEMPT
from somart.sim.simulated_app import StandaloneProcess
from somart.standalone.restore import restore
from tests.runtime.migrations.migration_programs import errors_of
from tests.runtime.workflows.sequential_reading import readings
from tests.runtime.workflows.supervised_nodes import SupervisedNodes
from tests.runtime.workflows.workflow_operator import Operator, Progress
from tests.runtime.workflows.workflow_programs import WINDOW, RandomWorkflow
from tests.runtime.workflows.workflow_trial import (
    Provider,
    on_postgres,
    run_quietly,
    run_script,
    version_of,
)
from tests.system.model.model_backends import BACKENDS, SqliteProcess, _simulate
from tests.system.model.simulated_cluster import SimulatedCluster

CLUSTER_KILL_SHARE = 0.06
LAW_BACKENDS = BACKENDS | {
    "standalone": replace(BACKENDS["sqlite"], record=partial(_simulate, StandaloneProcess))
}
"""`standalone` has a simulated disk, on which a restart costs less than on SQLite."""


class RecordingProvider(Provider):
    """Has the calls that were `sent`, by key, and counts the `late` attempts of `aborted` steps."""

    def __init__(self, seed):
        super().__init__(seed)
        self.sent, self.answered, self.aborted, self.late = {}, set(), set(), Counter()

    async def request(self, method, url, options):
        run, label, n, key = options["json"].values()
        self.sent[key, (run, label, n)] = None
        # After a kill, the call is in flight, so its attempts go on despite an abort.
        if (run, label.split()[0]) in self.aborted and not ATTEMPT.get().effects.is_repeat:
            # One attempt may have been claimed before the abort. Its failure invites another.
            self.late[key] += 1
            if self.late[key] == 1:
                return {"status": 0, "error": f"{url}: connection closed"}
        response = await super().request(method, url, options)
        if response["status"]:
            self.answered.add((run, label, n))
        return response


class Trial:
    """One seed on one backend. `events` counts what has happened in it."""

    def __init__(self, workflow, seed, backend, folder):
        self.workflow, self.rng, self.events = workflow, Random(seed), Counter()
        if backend.on_postgres:
            backend = replace(backend, record=on_postgres, timed=True)
        self.backend = backend
        self.specs = [version_of(workflow.source, backend, is_new) for is_new in (False, True)]
        self._seed, self._backup, self._sent_before = seed, folder / "backup", {}

    def check(self):
        runs = self.rng.sample(range(1, 100), 3)
        if saved := self._play(self.backend, Progress({}, 0, frozenset([0])), runs, self._kills):
            restored = replace(BACKENDS["sqlite"], record=self._on_restored_node)
            if self.backend.on_postgres:
                restored = replace(self.backend, record=partial(on_postgres, backup=self._backup))
            self.events["restores"] += 1
            # Without kills, no start evaluates the waits again or excuses a lost response.
            self._play(restored, saved, [], lambda _: False)

    def _kills(self, moment):
        share = 1 if self.backend.nodes == 1 else CLUSTER_KILL_SHARE
        is_killed = bool(self.backend.faults) and self.rng.random() < share
        self.events[f"kills {moment} durability"] += is_killed
        return is_killed

    async def back_up(self, cluster, app):
        if self.backend.on_postgres:
            self._backup.unlink(missing_ok=True)
            command = "backup", "--database", " ".join(cluster.urls), "-o", str(self._backup)
            await trio.to_thread.run_sync(run_quietly, *command)
        else:
            self._backup.write_bytes(await cluster._back_up(0, app))

    def _on_restored_node(self, backend, specs, seed, *scenario):
        root, lines = self._backup.parent, self._backup.read_bytes().splitlines()
        restore(self._backup, root / "1")
        cluster = SimulatedCluster(specs, backend, seed + 1, partial(SqliteProcess, root))
        clock = cluster.machines[0].clock
        clock.jump(BackupReader(lines, "backup").header["time"] - clock.wall())
        return cluster.record(*scenario)

    def _play(self, backend, progress, new_runs, kills):
        provider, spec = RecordingProvider(self._seed), self.specs[progress.version]
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(limits, "PARTS_AS_JOBS", WINDOW)
            patch.setattr(limits, "PARTS_PER_PAGE", 1)
            patch.setattr(limits, "OUTCOME_PAGE_BYTES", 20)
            nodes = SupervisedNodes(patch, kills, on_start=provider.answered.clear)
            operator = Operator(self, nodes, provider, progress)
            script = partial(operator.drive, new_runs)
            run_script(backend, lambda _: spec, self._seed, provider, script)
        assert {*provider.late.values()} <= {1}, "an attempt has started after an abort"
        _check_keys([*self._sent_before, *provider.sent])
        for run, report in operator.reports.items():
            self._compare(run, report, provider)
        self.events["calls repeated after a restore"] += len(
            {*provider.sent} & {*self._sent_before}
        )
        self._sent_before = provider.sent
        return operator.saved

    def _compare(self, run, report, provider):
        sent = [call for _, call in provider.sent if call[0] == run]
        before = [call for _, call in self._sent_before if call not in sent]
        # An abort may forestall calls that the run had made between the backup and the restore.
        forestalled = [call for call in before if call[1].split()[0] == report.aborted_step]
        facts, allowed = (run, report.notes, before + sent, provider.answered), []
        for reading in readings(self.workflow.python, *facts):
            # `keep` may delete a state while the node that is asked for it is down.
            state = reading.state if report.state == "new" else report.state
            expected = [call for call in reading.calls if call not in forestalled]
            calls = [call for call in before if call in expected] + sent
            allowed.append((reading.state, reading.notes, _ordered(expected)))
            if (state, report.notes, _ordered(calls)) == allowed[-1]:
                self.events.update(reading.events)
                self.events[f"runs last seen as {report.state}"] += 1
                return
        raise AssertionError(f"run {run} differs from its reading:\n{report} {sent}\n{allowed}")


def _check_keys(sent):
    """Assert that calls and keys correspond. After a restore, an `undo` may see other values."""
    pairs = {(key, call if call[1][0] == "p" else call[:2]) for key, call in sent}
    assert len({key for key, _ in pairs}) == len(pairs), f"calls share a key: {sent}"
    assert len({call for _, call in pairs}) == len(pairs), f"a call has two keys: {sent}"


def _ordered(calls):
    """Return the calls with the parts of each fan-out, which have no order, sorted."""
    return [sorted(group) for _, group in groupby(calls, lambda call: call[1])]


@cache
def _checked_workflow(number):
    workflow = RandomWorkflow(number, size=3)
    # `check` rejects a variable that outlives a rollback. The reading models just that.
    errors = [error for error in errors_of(workflow.source()) if error.code != "A487"]
    assert errors == [], (errors, workflow.source())
    return workflow


def check_law(seed, backend, seeds_per_program=1):
    """Assert the law for a seed, and return how often each event has occurred."""
    workflow = _checked_workflow(seed // seeds_per_program)
    with tempfile.TemporaryDirectory() as folder:
        trial = Trial(workflow, seed, LAW_BACKENDS[backend], Path(folder))
        try:
            trial.check()
        except Exception as error:
            error.add_note(workflow.source(is_upgraded=True))
            raise
    return trial.events
