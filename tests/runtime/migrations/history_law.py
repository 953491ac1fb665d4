"""The deploy law over histories (`version_histories.py`).

Either a check fails before the deploy and its advice works, or every environment starts and has
the rows that the changes describe, whichever versions it skips and wherever a backfill is killed.
"""

import json
import pickle
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack
from http.client import HTTPException
from itertools import count
from pathlib import Path
from random import Random

from somac.cli.pipeline.compile_pipeline import compile_modules, read_runnable
from tests.runtime.migrations.deploy_law import SHORTER_SECONDS, Verdict
from tests.runtime.migrations.deployments import PATIENCE_SECONDS, SIZES, request, wait_for
from tests.runtime.migrations.version_histories import CHANGES, Team, first_rows, script_of
from tests.support import forked
from tests.support.ports import free_port

_BATCHES = {"MIGRATION_ROWS": 4, "MIGRATION_FEWEST_ROWS": 4, "MIGRATION_FEWEST_SHARED_ROWS": 4}
_LAUNCH = "from tests.runtime.migrations.history_node import main; main()"


class Environment:
    """The processes of one installation, with a supervisor that restarts a killed one."""

    def __init__(self, backend, folder, url, rng, events, is_faulty):
        self._folder = folder
        self._url = url
        self._rng = rng
        self._events = events
        self._is_faulty = is_faulty
        self._ports = [free_port() for _ in range(SIZES[backend])]
        self._nodes = {}
        self._mains = {}
        self._ticket = folder / "ticket"
        self._awaits_kill = False
        self._marks = {}
        self._next_mark = count(100)
        folder.mkdir()

    def logs(self):
        return "\n".join(f"{x}:\n{x.read_text()[-3000:]}" for x in self._folder.glob("*.log"))

    def _start(self, index, main, kill=None):
        options = {"limits": SHORTER_SECONDS | _BATCHES, "kill": kill, "is_faulty": self._is_faulty}
        command = [sys.executable, "-c", _LAUNCH, json.dumps(options), f"{main}.pickle"]
        command += ["-p", str(self._ports[index]), "--data", f"node{index}"]
        if self._url:
            command += ["--database", self._url]
        elif index:
            command += ["--join", f"127.0.0.1:{self._ports[0]}"]
        with (self._folder / f"{index}.log").open("a") as log:
            self._nodes[index] = forked.Popen(
                command, cwd=self._folder, stdout=log, stderr=subprocess.STDOUT
            )
        self._mains[index] = main

    def kill_all(self):
        for node in self._nodes.values():
            node.kill()
            node.wait()

    def _request(self, index, path, body=None):
        """Restart the killed nodes. Return the status, which is 0 without one, and the result."""
        for at, node in self._nodes.items():
            if node.poll() is not None:
                assert self._awaits_kill, "a node has not started"
                assert node.returncode == -signal.SIGKILL, "a node has not started"
                self._awaits_kill = False
                self._events["kills during a backfill"] += 1
                self._start(at, self._mains[at])
        try:
            status, result, _ = request(self._ports[index], path, body)
        except HTTPException:  # the node was killed during its response
            return 0, None
        assert status in (0, 200, 503), (path, status, result)
        assert "start the program first" not in str(result), "a node serves too early"
        return status, result

    def _call(self, index, path, body=None):
        """Repeat an idempotent request until it succeeds, and return its result."""
        responses = []

        def has_succeeded():
            responses.append(self._request(index, path, body))
            return responses[-1][0] == 200

        wait_for(has_succeeded, lambda: (path, responses[-1]), pause=0.1)
        return responses[-1][1]

    def _touch(self):
        """Rewrite an order and its user, which a backfill may be using."""
        key = self._rng.randrange(len(first_rows()["orders"]))
        self._marks[key] = next(self._next_mark)
        body = {"id": key, "mark": self._marks[key]}
        self._call(self._rng.choice([*self._nodes]), "/touch", body)
        self._events["writes during deploys"] += 1

    def _restart_all(self, main, kill=None):
        self.kill_all()
        for index in range(len(self._ports)):
            self._start(index, main, kill)
        for index in self._nodes:
            self._call(index, "/__soma/ready")

    def install(self, main):
        self._restart_all(main)
        rows = first_rows()
        self._call(0, "/fill", {"people": rows["users"], "sales": rows["orders"]})

    def deploy(self, main, verdict, kill):
        """Deploy a version as its plan says, and keep writing until its migrations are done."""
        self._ticket.touch()
        self._awaits_kill = True
        batches, delay = kill
        # A planted fault needs a kill within the backfill, which a delayed one may miss.
        kill = batches, 0 if self._is_faulty else delay, str(self._ticket)
        if verdict.plan.downtime:
            self._restart_all(main, kill)
        else:
            for index in self._nodes:
                self._nodes[index].terminate()
                self._nodes[index].wait(PATIENCE_SECONDS)
                self._start(index, main, kill)
                self._call(index, "/__soma/ready")
                self._touch()
        self._events["deploys with downtime" if verdict.plan.downtime else "rolling deploys"] += 1
        wait_for(lambda: self._is_migrated(verdict.new), lambda: "unfinished", pause=0.1)

    def _is_migrated(self, spec):
        self._touch()
        wanted = {x.soma_path: x.soma_migrations[-1].number for x in spec.live if x.soma_migrations}
        is_done = all((self._folder / f"{x}.{n}").exists() for x, n in wanted.items())
        is_dying = self._awaits_kill and not self._ticket.exists()
        return is_done and not is_dying

    def check_rows(self, names):
        expected = first_rows()
        for name in names:
            CHANGES[name].effect(expected)
        for key, mark in self._marks.items():
            expected["orders"][key]["mark"] = mark
        for index in self._nodes:
            actual = self._call(index, "/rows")
            assert _present(actual) == _present(expected), f"the rows differ: {actual}, {expected}"


def _present(value):
    """Return a value without its absent fields."""
    if isinstance(value, dict):
        return {name: _present(part) for name, part in value.items() if part is not None}
    return [_present(item) for item in value] if isinstance(value, list) else value


def _compile(main):
    """Return a version's spec, and save its modules, so that no node has to compile them."""
    modules = compile_modules(read_runnable(str(main)))
    Path(f"{main}.pickle").write_bytes(pickle.dumps(modules._replace(bytecode={})))
    return modules.load()


def _follow(environment, versions, specs, rng):
    deployed, _ = versions[0]
    environment.install(deployed)
    for main, names in versions[1:]:
        verdict = Verdict(specs[deployed], specs[main])
        assert verdict.plan, verdict.text
        environment.deploy(main, verdict, (rng.randint(1, 4), rng.choice([0, 0.001, 0.004])))
        environment.check_rows(names)
        deployed = main


def check_history_law(seed, backend, server=None, script=None, is_faulty=False):
    """Return the counts of what has happened. Raises AssertionError."""
    rng = Random(seed)
    script = script or script_of(rng)
    events = Counter()
    with tempfile.TemporaryDirectory() as folder:
        versions = Team(Path(folder), backend == "raft", events).versions(script)
        specs = {main: _compile(main) for main, _ in versions}
        staged = [versions[0], *rng.sample(versions[1:-1], rng.randint(0, 1)), versions[-1]]
        events["skipped versions"] += len(versions) - len(staged)
        for name, own in {"staging": staged, "production": versions}.items():
            with ExitStack() as stack:
                url = stack.enter_context(server.database()) if backend == "postgres" else ""
                place = Path(folder, name)
                environment = Environment(backend, place, url, Random(seed), events, is_faulty)
                stack.callback(environment.kill_all)
                try:
                    _follow(environment, own, specs, rng)
                except AssertionError as error:
                    error.add_note(f"{script}, {name}\n{environment.logs()}")
                    raise
    return events
