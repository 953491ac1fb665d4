"""The law that a deploy does what its plan has said.

If the plan says "compatible", each version starts on the other's data, no request gets status 500,
no write or file is lost, stored work finishes, and neither version shows a row that the other hides
unless the plan has said so. If it refuses, the way out that it names works.
"""

import re
import tempfile
from collections import Counter
from contextlib import ExitStack, contextmanager
from functools import lru_cache
from hashlib import md5
from itertools import count
from pathlib import Path
from random import Random

import pytest

from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somac.data.deploy_plan import Deployed, plan_of
from somac.data.migration_check import compare, versions_of
from somart.core.base import limits
from somart.core.txn.slots.file_store import CHUNK_BYTES
from tests.runtime.migrations.deployments import SIZES, Deployment, request, wait_for
from tests.runtime.migrations.version_pairs import (
    LIBRARY,
    MANIFEST_END,
    MISPLACED,
    edited,
    pair_of,
    scaled,
)

USERS = {"ann": "red", "bob": "red", "eve": "blue"}
JOBS = ("plan", "sweep", "approve")
SHORTER_SECONDS = {
    "DEPLOY_GRACE_SECONDS": 0.3,
    "DEPLOY_POLL_SECONDS": 0.25,
    "DEPLOY_IDLE_POLL_SECONDS": 0.5,
    "MIGRATION_POLL_SECONDS": 0.1,
    "MIGRATION_FIRST_POLL_SECONDS": 0.2,
    "MIGRATION_TAKEOVER_SECONDS": 0.3,
    "SCHEMA_RETRY_SECONDS": 0.1,
    "DEPLOY_VANISHED_SECONDS": 0.3,
}
_FAULT_IN_LOG = re.compile(
    r"^.*(internal error|cannot see its|cannot continue|expected \w+).*$", re.M
)


@lru_cache(16)
def compiled(source):
    manifest, _, program = source.partition(MANIFEST_END)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "lib").mkdir()
        files = {"soma.toml": manifest, "app.cell": program, "lib/library.cell": LIBRARY}
        for name, text in files.items():
            Path(folder, name).write_text(text)
        unit = read_runnable(f"{folder}/app.cell")
        assert unit, program
        return compile_in_memory(unit)


class Verdict:
    """What `soma migrate` says about a deploy. `plan` is None if it refuses."""

    def __init__(self, old, new, is_rollback=False):
        self.old, self.new = old, new
        findings = compare(old, new, is_rollback)
        self.plan = None
        if all(finding.weight != "breaks" for finding in findings):
            versions = versions_of(old, new, is_rollback)
            self.plan = plan_of(Deployed.from_source(old), versions, findings)
        self.text = "\n".join(f"{x.weight}: {x.text}; {x.hint} {x.draft}" for x in findings)

    def says(self, *phrases):
        return any(phrase in self.text for phrase in phrases)


class Clients:
    """Users who call any node, and remember what has been acknowledged."""

    def __init__(self, deployment, rng, events):
        self._deployment, self._rng, self._events = deployment, rng, events
        self._cookies, self._ids = {}, count(1)
        self.notes, self.sizes, self.marks = {}, {}, set()
        self._file_sums = []
        self.verdicts = []
        """Those of the deploys so far, which may excuse a status."""

    def call(self, node, user, path, **body):
        """Return the result, or None after a rejection."""
        port = self._deployment.ports[node]
        if user not in self._cookies:
            status, result, cookie = request(port, "/login", {"user": user, "team": USERS[user]})
            assert status == 200, result
            self._cookies[user] = cookie
        status, result, _ = request(port, path, body or None, self._cookies[user])
        self._events[f"status {status}"] += 1
        if status == 401 and self._is_foretold("sign in again"):
            del self._cookies[user]
            return self.call(node, user, path, **body)
        is_delayed = status == 503 and "deploy is not complete" in result["error"]
        is_excused = is_delayed and self._is_foretold("status 503")
        assert status in (200, 403, 404, 409) or is_excused, (node, path, body, status, result)
        return result if status == 200 else None

    def _is_foretold(self, *phrases):
        return any(verdict.says(*phrases) for verdict in self.verdicts)

    def work(self, is_rare=False, jobs=JOBS):
        """Store notes and enqueue jobs, mostly on the first node, and change notes on any."""
        rng, nodes = self._rng, list(self._deployment.nodes)
        self._cookies.pop("bob", None)  # so that each version also reads the other's new sessions
        self._deployment.retry_jobs()  # they fail at the gate again, but only there
        for at, user in enumerate(rng.sample(list(USERS), len(USERS))):
            node = nodes[-1] if at == 2 else 0
            number = self._put(node, user, is_rare=False)
            if number in self.notes:
                for job in jobs[at : at + 1]:
                    self._enqueue(node, user, job, number, is_rare and rng.random() < 0.5)
        if is_rare:
            self._put(0, "ann", is_rare=True)
        for number in [*self.notes][-3:] + rng.sample([*self.notes], 2):
            user, path = self.notes[number], rng.choice(["/touch", "/replace"])
            self.sizes[number] += self.call(rng.choice(nodes), user, path, id=number) is not None
        self.sizes[1] += self.call(0, self.notes[1], "/touch", id=1) is not None
        self.call(0, user, "/flag", id=number, rare=is_rare)
        self.call(nodes[-1], user, "/flag", id=number, rare=False)
        self._upload(nodes[0])
        self.check_files(nodes[-1])

    def _upload(self, node):
        key = len(self._file_sums)
        content = Random(key).randbytes(CHUNK_BYTES + 1)
        status, result, _ = request(self._deployment.ports[node], f"/scans/{key}", content)
        assert status == 200, (node, status, result)
        self._file_sums.append(md5(content).hexdigest())
        self.marks |= {f"index {key}", f"filing {key}"}

    def check_files(self, node):
        """Change each row that holds a file, and read all files."""
        status, sums, _ = request(self._deployment.ports[node], "/turn", {})
        assert status == 200, (node, status, sums)
        assert sorted(sums) == sorted(self._file_sums), "a file is lost"

    def _put(self, node, user, is_rare):
        number = next(self._ids)
        if self.call(node, user, "/put", id=number, rare=is_rare) is not None:
            self.notes[number], self.sizes[number] = user, 0
        return number

    def _enqueue(self, node, user, job, number, is_rare):
        key = f"{job} {number}"
        if self.call(node, user, f"/{job}", key=key, id=number, rare=is_rare) is not None:
            self.marks.add(key)
            if job == "sweep":
                self._await_marks({f"{key} begun"})

    def _await_marks(self, keys, retries=False):
        marks = {}

        def are_marked():
            marks.update(self.call(0, "ann", "/marks"))
            if retries:
                self._deployment.retry_jobs()
            return keys <= marks.keys()

        wait_for(are_marked, lambda: f"unfinished: {keys - marks.keys()}", pause=0.1)
        assert {marks[key] for key in keys} <= {1}, "a job has taken effect twice"

    def finish_work(self):
        self.call(0, "ann", "/gate", is_open=True)
        self._await_marks(self.marks, retries=True)
        self.call(0, "ann", "/gate", is_open=False)

    def view(self, node):
        """Return the pairs of a user and a note that a node shows, after checking their sizes."""
        shown = {
            (user, note["id"]): note for user in USERS for note in self.call(node, user, "/notes")
        }
        for number, user in self.notes.items():
            assert shown[user, number]["size"] == self.sizes[number], "a write is lost"
        return shown


class Trial:
    """One pair of versions on one backend. `events` counts what has happened."""

    def __init__(self, seed, backend, deployment):
        self.pair, self.events, self._rng = pair_of(seed), Counter(), Random(seed)
        self._backend, self._deployment = backend, deployment
        self._clients = Clients(deployment, self._rng, self.events)
        self._everyone = range(SIZES[backend])

    def _spec(self, source):
        return compiled(scaled(source) if self._backend == "raft" else source)

    def run(self):
        clients, old = self._clients, self._spec(self.pair.old)
        assert not self._deployment.start(old, self._everyone)
        clients.work()
        verdict = self._accepted_verdict(old)
        if verdict.says("migration 1"):
            self._fail_at_start(verdict)
        is_complete = self._deploy(verdict, self._rng.random() < 0.4, verdict.says(MISPLACED))
        if is_complete is not None and self._roll_back(verdict, is_complete):
            self._deploy_again(verdict)
        clients.finish_work()
        clients.view(0)
        clients.check_files(0)
        assert not (fault := _FAULT_IN_LOG.search(self._deployment.logs())), fault[0]

    def _accepted_verdict(self, old):
        """Return the verdict on the edits or, if it refuses them, on their ways out."""
        edits = self.pair.edits
        verdict = Verdict(old, self._spec(edited(self.pair.old, edits)))
        if verdict.plan is None:
            self.events["refusals"] += 1
            assert edits[0].advice, verdict.text
            assert verdict.says(edits[0].advice), verdict.text
            verdict = Verdict(old, self._spec(edited(self.pair.old, edits, takes_way_out=True)))
        assert verdict.plan, verdict.text
        return verdict

    def _first_nodes(self, verdict):
        return self._everyone if verdict.plan.downtime else [0]

    def _fail_at_start(self, verdict):
        """A version whose `init` fails must leave the data to the previous one."""
        first = self._first_nodes(verdict)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("IS_BROKEN", "true")
            refusal = self._deployment.replace(verdict.new, first)
            assert "that it needs is down" in refusal, refusal
        assert not (refusal := self._deployment.replace(verdict.old, first)), refusal
        self.events["failed starts"] += 1

    def _deploy(self, verdict, is_withdrawn=False, may_be_refused=False):
        """Replace the nodes. Return whether all run the version, or None if it does not start."""
        deployment, clients = self._deployment, self._clients
        clients.verdicts.append(verdict)
        jobs = JOBS
        if verdict.says("half-finished"):
            clients.finish_work()
            jobs = ("plan", "approve")
        before = clients.view(0)
        first = self._first_nodes(verdict)
        is_rolling = len(first) < len(self._everyone)
        if refusal := deployment.replace(verdict.new, first):
            assert may_be_refused, refusal
            assert "incompatible with this program" in refusal
            assert not deployment.replace(verdict.old, first)
            return None
        self._compare_views(verdict, before, clients.view(0))
        self.events["rolling deploys" if is_rolling else "deploys with a restart"] += 1
        if is_rolling:
            clients.work(not may_be_refused, jobs)
            self._compare_views(verdict, clients.view(1), clients.view(0))
            if verdict.says("policy", "bypass_policies"):
                assert deployment.status(0)[0] != "complete"
            if is_withdrawn:
                return False
            for index in self._everyone[1:]:
                assert not (refusal := deployment.replace(verdict.new, [index])), refusal
        wait_for(self._is_complete, deployment.logs)
        clients.work(self._rng.random() < 0.5, jobs)
        return True

    def _is_complete(self):
        statuses = map(self._deployment.status, self._everyone)
        return all(
            phase == "complete" and {*work} <= {"waiting", "done"} for phase, work in statuses
        )

    def _compare_views(self, verdict, old, new):
        if old.keys() - new.keys():
            self.events["rows that only the old version shows"] += 1
            assert verdict.plan.exposure, verdict.text
        if new.keys() - old.keys():
            self.events["rows that only the new version shows"] += 1
            assert verdict.says("the new version may show", "only in the new version"), verdict.text

    def _roll_back(self, forward, is_complete):
        """Deploy the old version again if the plan allows that, and return whether it runs."""
        promise = forward.plan.rollback
        if promise.startswith("no") or (is_complete and promise.startswith("until the deploy")):
            return False
        verdict = Verdict(forward.new, forward.old, is_rollback=True)
        assert verdict.plan, verdict.text
        assert forward.plan.downtime or not verdict.plan.downtime, verdict.text
        if is_complete:
            if self._deploy(verdict, may_be_refused=promise.startswith("until a row")) is None:
                self.events["refused rollbacks"] += 1
                return False
        else:
            assert not (refusal := self._deployment.replace(forward.old, [0])), refusal
            self._clients.work()
        self.events["rollbacks" if is_complete else "withdrawals"] += 1
        return True

    def _deploy_again(self, first):
        """After a rollback, deploy another successor, or the version whose work is waiting."""
        is_awaited = re.search("its return|workflow runs|half-finished", first.plan.rollback)
        verdict = first
        if not is_awaited and self._rng.random() < 0.7:
            verdict = Verdict(first.old, self._spec(edited(self.pair.old, self.pair.successor)))
            assert verdict.plan, verdict.text
            self.events["successors of a withdrawn version"] += 1
        self._deploy(verdict)


@contextmanager
def _deployment(backend, server):
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("SHOP_SECRET", "the secret of the sessions in the deploy law")
        for name, seconds in SHORTER_SECONDS.items():
            patch.setattr(limits, name, seconds)
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        url = stack.enter_context(server.database()) if backend == "postgres" else ""
        deployment = Deployment(backend, folder, url)
        stack.callback(deployment.stop, range(SIZES[backend]))
        yield deployment


def check_deploy_law(seed, backend, server=None):
    """Return the counts of what has happened. Raises AssertionError."""
    with _deployment(backend, server) as deployment:
        trial = Trial(seed, backend, deployment)
        try:
            trial.run()
        except AssertionError as error:
            error.add_note(f"edits: {[edit.name for edit in trial.pair.edits]}")
            error.add_note(f"successor: {[edit.name for edit in trial.pair.successor]}")
            error.add_note(deployment.logs()[-6000:])
            raise
    return trial.events
