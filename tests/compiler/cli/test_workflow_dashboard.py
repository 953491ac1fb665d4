"""Operators see the steps of a run, and can retry or abort it but not move it."""

import json
from urllib.request import urlopen

import httpx
import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from somac.cli.commands import invoke
from somac.cli.service_commands.top_and_show import entity_lines
from tests.compiler.cli.hour_ago import MANIFEST, write_program
from tests.support.browser import needs_browser, opened_browser, sign_in
from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

TRIPS = """cell Trips [public] {
    memory { guests: Map<Int, Int> [persistent]  approvals: Map<Int, Bool> [persistent] }
    workflow trip(id: Int, cents: Int, card_token: String) {
        undo { step refunding: provider(id, "refund") [tries forever] }
        step paying: let receipt = provider(id, card_token)
        step booking: provider(id, receipt) [tries 1]
        let remainder = cents % (guests[id] ?? 0)
        step waiting: until approvals.has(id) [timeout 3d]
        guests.set(id, remainder + len(receipt))
    }
    on provider(id: Int, what: String) -> String [outside] { "<b>receipt {id}" }
    on book(id: Int) [POST "/trips/{id}"] { trip(id, 500, "tok_secret") }
    on add_guest(id: Int) [POST "/guests/{id}"] { guests.set(id, 1) }
}
"""


def serving(folder, source):
    key = write_program(folder)
    (folder / "soma.toml").write_text(MANIFEST)
    (folder / "app.cell").write_text(source)
    command = [*SOMA, "serve", "app.cell", "--dashboard-behind-proxy"]
    running = Server(command, folder, folder / "data")
    running.key = key
    yield running
    running.stop()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    yield from serving(tmp_path_factory.mktemp("trips"), TRIPS)


def post(server, path, **body):
    headers = {"Authorization": f"Bearer {server.key}"}
    return httpx.post(server.url + path, json=body or None, headers=headers, trust_env=False)


def act(server, action, **fields):
    return post(server, "/__soma/act", do=action, cell="Trips", workflow="trip", **fields)


def run_of(server, number):
    return server.call(f"/__soma/entity/{number}")["found"][0]


def parked(server, number):
    assert post(server, f"/trips/{number}").is_success
    wait_until(lambda: run_of(server, number)["run"]["parked"], "the run is parked")
    return run_of(server, number)


def test_a_parked_run_keeps_its_job_until_it_is_aborted(server):
    shown = "\n".join(entity_lines(parked(server, 1)))
    assert "booking (line 6)" in shown
    assert "failed, parked: " in shown
    for page in ("", "state", "metrics", "entity/1"):
        with urlopen(f"{server.url}/__soma/{page}", timeout=30) as response:
            shown += response.read().decode()
    assert "step 'booking' of 'trip'" in server.log
    assert not [word for word in " ".join([shown, *server.lines]).split() if "_wf_" in word]
    assert "tok_secret" not in shown

    assert act(server, "move", lifecycle="trip", entity=1, to="waiting").status_code == 409
    alerts = server.call("/__soma/state")["attention"]
    (job,) = (job for alert in alerts for job in alert.get("calls", ()) if job["run"] == "1")
    assert act(server, "drop", key=job["key"]).status_code == 409
    assert act(server, "abort run", run=1).is_success
    wait_until(lambda: run_of(server, 1)["state"] == "failed", "the run has compensated")
    assert "refunding" in json.dumps(run_of(server, 1)["history"])
    assert act(server, "abort run", run=1).status_code == 409


def test_an_operator_can_end_a_parked_run_without_compensation(server):
    assert sorted(parked(server, 5)["run"]["ends"]) == ["done", "failed"]
    assert act(server, "end run", run=5, to="waiting").status_code == 409
    assert act(server, "end run", run=5).is_success
    ended = run_of(server, 5)
    assert [entry["state"] for entry in ended["history"]] == ["paying", "booking", "failed"]
    assert "ended by ann, without compensation" in "\n".join(entity_lines(ended))
    assert act(server, "retry run", run=5).json() == {"done": "5 is not parked."}
    assert act(server, "end run", run=5).status_code == 409


def test_steps_share_the_pause_switch_of_their_handler(server):
    parked(server, 2)
    assert act(server, "pause", kind="calls", what="Trips.provider").is_success
    post(server, "/trips/3")
    act(server, "abort run", run=2)
    queues = [queue["what"] for queue in server.call("/__soma/state")["queues"]]
    assert set(queues) - {"Trips.trip"} == {"Trips.provider"}
    assert [run_of(server, number)["state"] for number in (2, 3)] == ["booking", "paying"]
    act(server, "resume", kind="calls", what="Trips.provider")
    wait_until(lambda: run_of(server, 2)["state"] == "failed", "the jobs run again")


def test_an_import_cannot_put_a_run_at_a_step(tmp_path, capsys):
    (tmp_path / "soma.toml").write_text('[package]\nname = "trips"\n')
    (tmp_path / "main.cell").write_text(TRIPS)
    (tmp_path / "guests.csv").write_text("key,value,step\n1,2,booking\n")
    assert invoke(["import", str(tmp_path), str(tmp_path / "guests.csv"), "--state", "step"]) == 1
    assert "only workflow 'trip' can move a run to 'booking'" in "".join(capsys.readouterr())


@needs_browser
def test_the_timeline_offers_retry_and_abort(server):
    parked(server, 4)
    expect.set_options(timeout=30_000)
    with opened_browser() as browser:
        page = browser.new_page()
        page.on("dialog", lambda dialog: dialog.accept())
        page.goto(f"{server.url}/__soma/")
        sign_in(page, server.key)
        page.locator("#todo").get_by_role("button", name="4", exact=True).click()
        steps = page.get_by_role("list", name="Timeline").locator("li")
        expect(steps.last).to_contain_text("by zero")
        expect(page.locator("#entity")).to_contain_text('receipt = "<b>receipt 4"')
        assert Axe().run(page).violations_count == 0
        post(server, "/guests/4")
        page.get_by_role("button", name="Retry run").click()
        expect(steps.last).to_contain_text("waiting")
        page.get_by_role("button", name="Abort run").click()
        expect(steps).to_contain_text(
            ["paying", "booking", "aborted by ann", "refunding", "failed"]
        )


TEAMS = """cell Teams [user] {
    memory {
        owners: Map<Int, String> [persistent]
        notes: Map<Int, String> [persistent, public]
        go: Map<Int, Bool> [persistent, public]
    }
    policy "owners" for owner in owners { owner == caller.user || contains(caller.roles, "admin") }
    workflow review(id: Int) [rows(owners)] {
        step waiting: until go.has(id)
        notes.set(id, owners[id] ?? "hidden")
    }
    on begin(req: Request, id: Int) [POST "/reviews/{id}"] {
        owners.set(id, req.user)
        review(id)
    }
    on transfer(id: Int) [POST "/transfers/{id}", bypass_policies] {
        owners.set(id, "bob")
        go.set(id, true)
    }
}
"""


@pytest.fixture(scope="module")
def teams(tmp_path_factory):
    yield from serving(tmp_path_factory.mktemp("teams"), TEAMS)


def without_access(teams, number):
    for path in ("reviews", "transfers"):
        assert post(teams, f"/{path}/{number}").is_success
    wait_until(lambda: run_of(teams, number)["run"]["parked"], "the run is parked")
    return run_of(teams, number)


def test_an_operator_hands_over_a_run_that_has_lost_access(teams):
    def hand_over(**user):
        target = {"cell": "Teams", "workflow": "review", "run": 1}
        return post(teams, "/__soma/act", do="hand over run", **target, **user)

    shown = "\n".join(entity_lines(without_access(teams, 1)))
    assert "acts as ann" in shown
    assert "parked: the run's user has lost access to its row: hand the run over" in shown
    assert hand_over().status_code == 400
    assert "List of Strings" in hand_over(user="eve", roles="admin").text
    assert hand_over(user="eve").status_code == 403
    assert hand_over(user="eve", roles=["admin"]).json() == {"done": "1 now acts as eve."}
    wait_until(lambda: run_of(teams, 1)["state"] == "done", "the run ends")
    shown = "\n".join(entity_lines(run_of(teams, 1)))
    assert "handed over to eve by ann" in shown
    assert "hidden" not in shown
    assert hand_over(user="bob").status_code == 409


@needs_browser
def test_the_timeline_offers_a_hand_over(teams):
    without_access(teams, 2)
    expect.set_options(timeout=30_000)
    with opened_browser() as browser:
        page = browser.new_page()
        page.goto(f"{teams.url}/__soma/")
        sign_in(page, teams.key)
        page.locator("#todo").get_by_role("button", name="2", exact=True).click()
        page.get_by_role("button", name="Hand over").click()
        page.get_by_role("dialog").get_by_label("User").fill("bob")
        page.keyboard.press("Enter")
        expect(page.get_by_role("list", name="Timeline")).to_contain_text("handed over to bob")
