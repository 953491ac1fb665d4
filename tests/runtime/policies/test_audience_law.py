"""Nothing that another tenant does changes a team's responses, events, jobs, progress or states.

That includes a user of the other tenant who has a member's name, where policies read a claim.
The converse holds too: each member receives every event of the team.
"""

import re
from random import Random

import pytest
import trio

from somart import SomaError
from somart.core.context.call_context import SYSTEM, Identity
from somart.core.http.servers.progress_follower import ProgressFollower
from somart.core.policies import (
    claim_digests,
    event_audiences,
    hidden_targets,
    job_owners,
    owned_keys,
    row_lifetime,
)
from somart.core.txn.cell import Cell
from somart.core.txn.machines.entity_state_machine import Machine
from tests.runtime.policies.job_dispatch import running
from tests.runtime.rules.rule_backends import BACKENDS
from tests.support.soak_cases import soak_count

pytestmark = pytest.mark.slow

# «…» is an audience, which the released form of the program lacks.
ACTIONS = {
    "create": """docs.set(id, { team, text })
        usage.set(user, (usage[user] ?? 0) + 1)
        publish("news", { kind: "created", text }) «[row docs[id]]»""",
    "send": 'transition(id, "sent")  emit sent(text) «[row docs[id]]»',
    "note": "notes.set(text, { doc: id, team })",
    "pin": "pins.set(text, id)",
    "share": '_own(id)  publish("news", text) [to [team, user]«, row docs[id]»]',
    "erase": '_own(id)  docs.delete(id)  publish("news", text) «[row docs[id]]»',
    "purge": "_own(id)  _purge(id, text)",
    "tell": "_start()  later _tell({ ..._own(id), text })",
    "quote": '_start()  later _quote(id, "{text} {_own(id).team}") «[row docs[id]]»',
    "list": """_own(id)
        each 1 item in [id] |> map(k => "{text} {docs[k]?.team}") {
            publish("news", item) «[row docs[id]]»
        }""",
    "report": '_start()  later _report(run, text) [unique "report {run}"«, caller»]',
    "export": """_own(id)  _start()
        later _export(id, run, text) [unique "export {run}"«, row docs[id]»]""",
    "remind": 'later _remind(id) [in 1d, unique "remind {id}"«, row docs[id]»]',
    "dismiss": "cancel _remind(id)",
    "look": """let jobs = ["report {run}", "export {run}", "remind {id}"] |> map(k => job_status(k))
            |> map(job => [job?.state, job?.result])
        return [get_status(id), docs.values, notes.keys, jobs]""",
}
ANNOUNCED = ("create", "send", "share", "erase", "purge", "tell", "quote", "list", "export")
PARAMS = "run: String, user: String, team: String, id: String, text: String"
PROGRAM = """
cell type Doc { team: String, text: String }
cell type Note { doc: String, team: String }
cell A {
    SCALE(docs, notes)
    memory {
        members: Map<String, String> [persistent]
        docs: Map<String, Doc> [persistent]
        notes: Map<String, Note> [persistent, references(doc -> docs, cascade)]
        pins: Map<String, String> [persistent, references(_value -> docs)]
        usage: Map<String, Int> [persistent]
        busy: Map<String, Bool> [persistent]
    }
    state flow [rows(docs)] { initial: draft  draft -> sent }
    policy "docs" for d in docs { members[caller.user] == d.team }
    policy "notes" for n in notes { members[caller.user] == n.team }
    policy "usage" for (user, n) in usage { user == caller.user }

    on enrol(user: String, team: String) { members.set(user, team) }
    on is_busy() { busy.has("job") }
    on finish(run: String) { publish("end", 0) [public]  progress(run, "end") [public] }
    on follow(run: String) { sse_progress(run) }
    on _start() { busy.set("job", true) }
    on _own(id: String) -> Doc { docs[id] ?? fail(404, "none") }
    on _purge(id: String, text: String) [bypass_policies] {
        docs.delete(id)
        publish("news", text) «[row docs[id]]»
    }
    on _tell(doc: Doc) { busy.delete("job")  publish("news", doc) «[row doc of docs]» }
    on _quote(id: String, text: String) {
        busy.delete("job")
        publish("news", text) «[row docs[id]]»
    }
    on _report(run: String, text: String) { busy.delete("job")  progress(run, text)  docs.values }
    on _export(id: String, run: String, text: String) [outside] { progress(run, text)  docs[id] }
    on _export_done(id: String, run: String, text: String, doc: Doc) { busy.delete("job") }
    on _remind(id: String) { docs.delete(id) }
    HANDLERS
}
""".replace("HANDLERS", "\n".join(f"on do_{x}({PARAMS}) {{ {y} }}" for x, y in ACTIONS.items()))
TEAMS = {"ann": "red", "bob": "red", "eve": "blue"}
BY_CLAIMS = "cell type Claims { team: String }" + PROGRAM.replace(
    "members[caller.user]", "caller.claims.team"
)


def identity(app, run, user):
    """Return a caller. If the team is a claim, Eve has Ann's name."""
    if not app.spec.exposure.claims:
        return Identity(run + user)
    return Identity(run + user.replace("eve", "ann"), claims={"team": run + TEAMS[user]})


def history(seed):
    """Return calls in which both teams try everything on the rows of both."""
    rng = Random(seed)
    former_row = [("eve", name, "red") for name in ("create", "send", "note", "export", "erase")]
    start = [("ann", "create", "red"), ("eve", "create", "blue"), ("bob", "remind", "red")]
    calls = [
        (rng.choice(["ann", "bob"]) if team == "red" else "eve", name, row)
        for name in ACTIONS
        for team in ("red", "blue")
        for row in ("red", "blue")
        if name not in ("create", "erase", "purge", "pin", "dismiss")
        or (row != team and name != "create")
    ]
    rng.shuffle(calls)
    calls += [("eve", "report", "blue"), ("eve", "export", "blue")]
    looks = [("ann", "look", "red"), ("bob", "look", "red")]
    deletions = [(user, rng.choice(["erase", "purge"]), TEAMS[user]) for user in ("eve", "bob")]
    return [*former_row, *start, *looks, *calls, *looks, *deletions, *start[:1], *looks]


async def observed(app, run, calls):
    """Return the responses of the red team, and all that its members receive."""
    for user, team in TEAMS.items():
        await app.invoke("A", "enrol", [run + user, run + team], caller=SYSTEM)
    responses, heard = {}, {"ann": "", "bob": ""}
    clients = {user: Client(app, run, user) for user in heard}
    await app.events.catch_up()
    with app.events.subscribe() as feed:
        for number, (user, name, row) in calls:
            caller = identity(app, run, user)
            args = [run, caller.user, *(run + part for part in (TEAMS[user], row, f"<{number}>"))]
            try:
                response = await app.invoke("A", f"do_{name}", args, caller=caller)
            except SomaError as error:
                response = f"error {error.status}: {error}"
            if user != "eve":
                responses[number] = str(response).replace(run, "")
            while await app.invoke("A", "is_busy"):  # noqa: ASYNC110
                await trio.sleep(0.003)
            if name == "look" and user != "eve":
                await app.invoke("A", "finish", [run])
                events = []
                while (event := await feed.receive()).name != "end":
                    events.append(event)
                for member, client in clients.items():
                    heard[member] += str(await client.receive(events)).replace(run, "")
    return responses, heard


class Client:
    """A user who listens to all events, and follows the progress stream of a run."""

    def __init__(self, app, run, user):
        self._app, self._caller = app, identity(app, run, user)
        self._follower = ProgressFollower(app, "A", run, "", self._screen)

    async def _admits(self, event):
        app, args = self._app, (self._caller, event.rows)
        return not event.rows or await app.run(app.A, True, app.policies.may_receive, args)

    async def _screen(self, event):
        return event if await self._admits(event) else None

    async def receive(self, events):
        frames = b""
        while b'"end"' not in frames:
            frames += await self._follower.next(1)
        payloads = [event.args for event in events if await self._admits(event)]
        return payloads, re.findall(r'"value": (.*)', frames.decode())


async def violations(backend, is_named, seeds, program=PROGRAM):
    problems = []
    async with running(backend, re.sub("«(.*?)»", r"\1" if is_named else "", program)) as app:
        for seed in range(seeds):
            calls = list(enumerate(history(seed)))
            own = [call for call in calls if call[1][0] != "eve"]
            responses, heard = await observed(app, f"alone{seed}:", own)
            beside = await observed(app, f"beside{seed}:", calls)
            for expected, actual in zip((responses, heard), beside, strict=True):
                problems += [
                    (x, expected[x], actual[x]) for x in expected if expected[x] != actual[x]
                ]
            for number, (user, name, row) in own:
                readers = list(heard) if is_named or name == "tell" else [user]
                if name in ANNOUNCED and row == "red":
                    problems += [
                        (x, "missed", name) for x in readers if f"<{number}>" not in heard[x]
                    ]
    return problems


@pytest.mark.parametrize("seeds", [1, soak_count(20)])
@pytest.mark.parametrize("is_named", [True, False])
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_team_observes_its_own_calls_and_no_others(backend, is_named, seeds):
    assert trio.run(violations, backend, is_named, seeds) == []


@pytest.mark.parametrize("seeds", [1, soak_count(20)])
@pytest.mark.parametrize("is_named", [True, False])
@pytest.mark.parametrize(
    "backend", ["node", pytest.param("postgres", marks=pytest.mark.soak)], indirect=True
)
def test_a_team_observes_no_calls_of_a_namesake_in_another_tenant(backend, is_named, seeds):
    assert trio.run(violations, backend, is_named, seeds, BY_CLAIMS) == []


@pytest.mark.soak
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_fails_if_users_are_compared_by_name(backend, monkeypatch):
    monkeypatch.setattr(claim_digests.ClaimDigests, "of", lambda *_: "")
    assert trio.run(violations, backend, True, 1, BY_CLAIMS)


REVERTED = {
    "job results": (job_owners.JobOwners, "may_see", True),
    "cancellation": (job_owners.JobOwners, "may_cancel", True),
    "unique keys": (owned_keys, "_scope", "sp"),
    "progress": (event_audiences.EventAudiences, "followers", "[]"),
    "events of jobs": (event_audiences, "_continues_call", False),
    "named events": (event_audiences.EventAudiences, "_references", ()),
    "references": (hidden_targets.HiddenTargets, "is_violated", False),
    "states": (Machine, "discard", None),
    "reused keys": (row_lifetime.RowLifetime, "token", "same"),
}


@pytest.mark.soak
@pytest.mark.parametrize("fix", REVERTED)
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_fails_without_each_fix(backend, fix, monkeypatch):
    owner, name, result = REVERTED[fix]
    monkeypatch.setattr(owner, name, lambda *_: result)
    assert trio.run(violations, backend, fix != "events of jobs", 1)


@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_converse_fails_if_an_event_carries_all_rows_of_its_call(backend, monkeypatch):
    publish = Cell.publish
    monkeypatch.setattr(Cell, "publish", lambda *args, **_: publish(*args))
    assert ("bob", "missed", "create") in trio.run(violations, backend, True, 1)
