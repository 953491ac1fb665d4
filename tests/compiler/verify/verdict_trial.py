"""Compares the verdicts on one generated program with runs of two processes on one database."""

from collections import Counter
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random

import msgspec
import trio
import trio.testing

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.plan.verdicts import Growth
from somac.verify.model_checker import verify
from somac.verify.model_checker.results.report import verdict_of
from somac.verify.scheduler.liveness_verdicts import with_liveness
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.search import SearchBudget
from somart import App, SomaError
from somart.core.context.call_context import SYSTEM, Identity, call_scope, fields_of
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.timers import apply_decision, begin, decide_timer, schedule_of
from somart.core.migrations.runner import run_offline, run_pending
from somart.core.model.migration_spec import WrongVersion
from somart.core.node.doubles import Doubles
from somart.core.protocols.capabilities import delivers
from somart.core.protocols.wire.messages import IMPORT, Command
from somart.core.storage.hints import hinted
from somart.core.storage.value_codec import encode
from somart.core.txn.outcomes.caught_failures import result_of
from somart.core.txn.transaction import CURRENT, fetched
from somart.core.validation.request_type import request_value
from somart.data_commands.row_import import ImportRequest, import_rows
from tests.compiler.verify.verdict_programs import GOALS, IMPORTED_ROWS, generate
from tests.compiler.verify.verify_programs import manifest_of
from tests.support.programs import compile_program, load_program
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

CALLS = 10
ROUNDS = 12
HOUR = 3_600_000
PLAIN, LIVE = manifest_of(""), manifest_of(f"[verify]\neventually = {list(GOALS)}")
ALSO_VERIFIED = {"W129", "W257", "W286", "E611", "E613", "E650"}
"""The faults about which the verdicts must be right without `check`, such as hidden rows."""


def ignore(_line):
    pass


class ProcessStore(RemoteStore):
    """As on PostgreSQL, each process has its own copy of what is not persistent."""

    numbers = count()

    def __init__(self, database):
        super().__init__(database, Network(Random(0), latency=0))
        self._number = next(self.numbers)

    def table(self, name, rules, log=False):
        return super().table(name if rules.persistent else f"{name}@{self._number}", rules, log)


class Deployment:
    """Two processes with a manual clock. The first runs the jobs and timeouts when told to."""

    def __init__(self):
        self.now, self.apps = 1_800_000_000_000, []
        self._database = RemoteDatabase(lambda: self.now)

    async def start(self, spec):
        """Replace the processes. Raises WrongVersion if a migration forbids that."""
        apps = [App(spec, ProcessStore(self._database)) for _ in range(2)]
        for app in (app for app in apps if app.rules):  # A check would hide a false proof.
            app.rules.check_only_enforced()
        await run_offline(apps[0], ignore)
        for app in self.apps:
            app.close()
        self.apps, app = apps, apps[0]
        if "init" in app.cells["Shop"].soma_handlers:
            for process in range(2):
                await self.call(process, "init", ())
        app.doubles = Doubles(app) if spec.has_external_calls else None
        self._schedule, self._jobs = schedule_of(app, ignore), JobDispatcher(app, ignore)
        await begin(app, self._schedule, lambda: self.now / 1000, ignore)
        self._jobs.watch()

    async def call(self, process, name, args, user=""):
        """Return the rows that a call reads or counts, or 0 if it is rejected. Set `response`."""
        app, self.response = self.apps[process], None
        cell = app.cells["Shop"]
        info, caller = cell.soma_handlers[name], Identity(user, [user]) if user else SYSTEM
        if info.access and not {*info.access.roles} <= {user}:
            return 0
        requests = [request_value("http", fields_of(caller)) for _ in info.requests]

        async def measured():
            given = app.codecs.arguments(info, (*requests, *args))
            result = self.response = await result_of(getattr(cell, info.method)(*given))
            return max(CURRENT.get().rows_read, result if type(result) is int else 0)

        with suppress(SomaError), call_scope("Shop", name, caller=caller):
            return await app.run(cell, True, measured)
        self.response = None
        return 0

    async def load(self, writes):
        request = ImportRequest("store", rows=[encode([list(write)])[1] for write in writes])
        command = Command(IMPORT, "", msgspec.json.encode(request).decode())
        await import_rows(self.apps[1], command, ignore)

    async def run_jobs(self, fail=False):
        if doubles := self.apps[0].doubles:
            doubles.stub("charge", {"error": "declined", "retry": False} if fail else 1)
        await self._jobs.run_due_jobs()

    async def run_timeouts(self):
        app = self.apps[0]
        for timer in self._schedule.timers:
            decision = await hinted(app.engine, partial(decide_timer, app, None, timer))
            await apply_decision(app, timer, decision, ignore)

    async def settle(self):
        """Run until no job is pending. One that always fails is retried only so often."""
        for _ in range(ROUNDS):
            self.now += HOUR
            await self.run_jobs()
            await self.run_timeouts()
            if await self._jobs.next_due() is None:
                return

    async def _read(self, process, read):
        async def body():
            return [await fetched(read, CURRENT.get(), cell)]

        cell = self.apps[process].cells["Shop"]
        return (await self.apps[process].run(cell, True, body))[0]

    async def data(self, process=0):
        def read(transaction, cell):
            slots = ((name, getattr(cell, x.attribute)) for name, x in cell.soma_slots.items())
            return {
                name: [entry.value for _, entry in transaction.scan(slot.table)]
                for name, slot in slots
                if name not in ("items", "log")
            }

        return await self._read(process, read)

    async def status(self, entity):
        return await self._read(0, lambda _, cell: cell.soma_bound[0].status(entity))

    async def replay(self, spec, trace):
        await self.start(spec)
        fails = False
        for at, step in enumerate(trace, 1):
            self.now += step.wait
            if step.handler:
                await self.call(0, step.handler, step.args, step.user)
            elif step.is_restart:
                await self.start(spec)
            elif step.description.startswith("the job"):
                # The dispatcher runs a callback right after its attempt, so the attempt waits.
                fails = any(draw.index for draw in step.draws) if step.draws else fails
                # A callback that is rejected is not in the trace, and runs after it.
                has_callback = any("charge_" in x.description for x in trace[at:])
                if not step.draws or (fails and not has_callback):
                    await self.run_jobs(fails)
            elif "step '" in step.description or "its condition" in step.description:
                await self.run_jobs(any(draw.index for draw in step.draws))
            elif not step.wait:
                await self.run_timeouts()


def _program(text):
    return load_program(text, path="shop.cell")


def _compiled(program):
    return compile_program(program, PLAIN)


class Trial:
    """One program's `contradictions`, and the `counts` of the verdicts that were compared."""

    def __init__(self, seed, generator=generate):
        self.sample, self._rng = generator(seed), Random(f"run {seed}")
        self.contradictions, self.counts = [], Counter()
        has_goals = self.sample.ids and not self.sample.is_workflow
        program, manifest = _program(self.sample.text()), LIVE if has_goals else PLAIN
        found = (x for x in check(program, manifest) if x.code not in ALSO_VERIFIED)
        errors = [x.message for x in found if x.severity is Severity.ERROR]
        assert not errors, (errors, self.sample.text())
        report = with_liveness(verify([program], manifest, delivers), program, manifest)
        if self.sample.rules or self.sample.policy:
            budget = SearchBudget(seconds=0.01, query_share=0.001, states=100)
            report = with_verdicts(report, program, PLAIN, RunOptions(budget))
        self._rules = {x.prop: x for x in report.findings if x.prop in self.sample.rules}
        self._policy = next((x for x in report.findings if x.prop == 'policy "bans"'), None)
        self._eventually = next((x for x in report.verdicts if x.prop), None)
        self._costs = {verdict.name: verdict.cost for verdict in report.costs}
        self._spec = _compiled(program)
        trio.run(self._compare, clock=trio.testing.MockClock(autojump_threshold=0))

    async def _compare(self):
        self.counts.update(f"rules {finding.verdict}" for finding in self._rules.values())
        await self._random_run()
        if self._policy:
            await self._check_policy()
        for name, finding in self._rules.items():
            if finding.verdict == "violated":
                await (nodes := Deployment()).replay(self._spec, finding.trace)
                if self.sample.rules[name](await nodes.data()):
                    self.contradictions.append(f"'{name}' does not replay: {finding.calls}")
        if (verdict := self._eventually) and not verdict.passed:
            nodes, example = Deployment(), verdict.example
            if example is not None:
                await nodes.replay(self._spec, example.trace)
                await nodes.settle()
            if example is None or await nodes.status(example.entity) != example.state:
                self.contradictions.append(f"eventually does not replay: {verdict.calls}")

    async def _random_run(self):
        sample, nodes = self.sample, Deployment()
        first = _compiled(_program(sample.text(migrated=False))) if sample.migration else self._spec
        await nodes.start(first)
        await self._traffic(nodes)
        await self._check_rules(nodes, "calls")
        await nodes.load(sample.imports)
        await self._check_rules(nodes, "an import")
        for args in sample.routes.get("query", ()):
            self._check_cost("query", await nodes.call(0, "query", args))
        with suppress(WrongVersion):
            await nodes.start(self._spec)
            await self._check_rules(nodes, "a deploy")
            await run_pending(nodes.apps[0], ignore)
        await self._traffic(nodes)
        await self._check_rules(nodes, "further calls")
        if self._eventually:
            await self._check_eventually(nodes)

    async def _traffic(self, nodes):
        rng, routes = self._rng, self.sample.routes
        calls = CALLS * (len(self.sample.users) or 1)
        for name in rng.choices([name for name in routes if name != "query"], k=calls):
            process, args = rng.randrange(2), rng.choice(routes[name])
            user = rng.choice(self.sample.users) if self.sample.users else ""
            self._check_cost(name, await nodes.call(process, name, args, user))
            if (self.sample.ids or self.sample.users) and rng.random() < 0.2:
                nodes.now += rng.choice([0, 61_000, HOUR])
                await nodes.run_jobs(fail=rng.random() < 0.5)
                await nodes.run_timeouts()

    def _check_cost(self, name, rows):
        cost = self._costs[name]
        if cost.growth is Growth.PAGE and rows >= IMPORTED_ROWS and not cost.cause.warns:
            self.contradictions.append(f"{name} hides a scan: {cost}")
        elif not (cost.growth or cost.causes):
            self.counts["bounded calls"] += 1
            if rows > (IMPORTED_ROWS - 1 if cost.rows.constant is None else cost.rows.constant):
                self.contradictions.append(f"{name} reads {rows} rows, but is {cost}")

    async def _check_rules(self, nodes, after):
        if not self._rules:
            return
        for process in range(2):
            data = await nodes.data(process)
            for name, finding in self._rules.items():
                holds = finding.verdict == "proved" or finding.extent.startswith("only requests")
                if holds and not self.sample.rules[name](data):
                    self.contradictions.append(f"'{name}' is false after {after}: {data}")

    async def _check_eventually(self, nodes):
        verdict = self._eventually
        needs_client = not verdict.is_about_graph and "needs" in dict(verdict.remarks)
        self.counts[
            f"eventually {verdict_of(verdict)}{' if clients call' if needs_client else ''}"
        ] += 1
        if verdict_of(verdict) == "proved" and (self.sample.is_workflow or not needs_client):
            if needs_client:
                for entity in self.sample.ids:
                    await nodes.call(0, "decide", (entity, True), self.sample.users[0])
            await nodes.settle()
            for entity in self.sample.ids:
                if await nodes.status(entity) in ("paying", "waiting", "again"):
                    self.contradictions.append(f"eventually is proved, but {entity} stays")

    async def _check_policy(self):
        """A banned user must get no more than if the policy hid nothing."""
        verdict = self._policy.verdict
        if self._policy.proved and verdict != "violated":
            verdict = "proved"
        gains = []
        self.counts[f"policies {verdict}"] += 1
        for spec in (self._spec, _compiled(_program(self.sample.text(hides_rows=False)))):
            await (nodes := Deployment()).start(spec)
            await nodes.load(self.sample.imports)
            await nodes.call(0, "ban", ("bob",), "mod")
            await nodes.call(1, "enter", (), "bob")
            await nodes.run_jobs()
            gains.append(nodes.response == [1] or bool((await nodes.data())["grants"]))
        is_switched_off = gains == [True, False]
        if verdict == ("proved" if is_switched_off else "violated"):
            self.contradictions.append(f"the policy is {verdict}, but a banned user gains {gains}")
