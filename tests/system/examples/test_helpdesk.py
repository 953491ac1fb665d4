"""The help desk example: its checks and proofs, one scenario on each backend, and its costs."""

import json
import re
import warnings
from pathlib import Path

import pytest
from click.testing import CliRunner
from schemathesis.cli import schemathesis

from somac.cli import run_command
from tests.support.ports import free_port
from tests.support.soak_cases import ci_keeps
from tests.support.waiting import wait_until
from tests.system.examples.helpdesk_service import (
    DECLINED_SEATS,
    FOLDER,
    MAIN,
    Client,
    Service,
    previous_version,
)

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def service(tmp_path, monkeypatch):
    with Service(tmp_path) as service:
        for name, value in service.settings.items():
            monkeypatch.setenv(name, value)
        yield service


@pytest.fixture(scope="module")
def previous(tmp_path_factory):
    return previous_version(tmp_path_factory.mktemp("previous") / "helpdesk")


def test_check_has_no_warning_and_the_tests_pass(capsys):
    assert run_command(["fmt", "--check", *map(str, FOLDER.rglob("*.cell"))]) == 0
    capsys.readouterr()
    assert run_command(["check", str(MAIN)]) == 0
    assert "".join(capsys.readouterr()) == "✓ All checks passed.\n"
    assert run_command(["test", str(MAIN)]) == 0


def test_strict_verification_proves_every_rule_and_policy(capsys):
    assert run_command(["verify", "--strict", "--json", str(MAIN)]) == 0
    results = json.loads(capsys.readouterr().out)["rules"]
    assert {result["status"] for result in results} == {"pass"}
    verdicts = {(result["demand"].startswith("policy"), result["verdict"]) for result in results}
    assert verdicts == {(True, "enforced"), (False, "proved")}
    source = "".join(path.read_text("utf-8") for path in FOLDER.rglob("*.cell"))
    assert len(results) >= len(re.findall(r'rule "|policy "|references\(', source))


@pytest.mark.parametrize("backend", ci_keeps(["single", "raft", "postgres"], "single"))
def test_the_scenario_survives_the_migration_and_a_kill(backend, service, previous, request):
    if backend == "postgres":
        service.database = request.getfixturevalue("database_url")
        service.options = {"web": ("--workers", "2")}
    elif backend == "raft":
        seed = free_port()
        service.options = {"n1": ("-p", str(seed))}
        for name in ("n2", "n3"):
            service.options[name] = "-p", str(free_port()), "--join", f"127.0.0.1:{seed}"
    service.start(previous)
    if backend == "raft":
        service.wait_for_log("voters to n1, n2, n3")
    scenario = Scenario(service)
    scenario.edit_a_ticket()
    assert scenario.titles("q=toner") == []

    service.upgrade()
    scenario.check_stored_data()
    service.wait_for_log("migration 2 of Tickets: done")

    service.provider.responding.clear()
    upgrade = scenario.owner.order(scenario.org, 3)
    wait_until(lambda: service.provider.received, "the charge is in flight")
    service.kill()
    service.provider.responding.set()
    service.start()

    scenario.check_stored_data()
    scenario.check_isolation()
    scenario.demote_a_listener()
    scenario.complete_upgrades(upgrade)
    scenario.recover_and_delete_an_account()


class Scenario:
    """An organization with an owner, an agent and a customer, and the owner of another one."""

    def __init__(self, service):
        self.service, self.root = service, service.login("root")
        users = map(service.user, ("ann", "bob", "cy", "eve"))
        self.owner, self.agent, self.customer, self.stranger = users
        self.org = self.owner.create("/orgs", name="Acme")
        self.other = self.stranger.create("/orgs", name="Other")
        self.owner.invite(self.org, "bob", "agent")
        self.owner.invite(self.org, "cy", "customer")
        self.owner.invite(self.org, "eve", "agent", 402)
        self.owner.invite(self.org, "bob", "king", 422)
        fields = {"title": "Printer", "body": "No *toner*, <b>again", "due": "2030-01-31"}
        self.ticket = self.customer.create(f"{self.org}/tickets", **fields)
        self.internal = self.agent.create(f"{self.org}/tickets", title="Order", body="Toner")
        self.stranger.create(f"{self.other}/tickets", **fields)
        upload = {"file": ("scan.bin", b"\xff\x00")}
        receipt = self.customer.call(f"POST {self.ticket}/files", 201, files=upload)
        self.file = f"{self.ticket}/files/{receipt['number']}"
        self.item = self.customer.create("/items", title="Call Acme")

    def titles(self, query):
        return [one["title"] for one in self.agent.call(f"GET {self.org}/tickets?{query}")]

    def edit_a_ticket(self):
        patch, move = f"PATCH {self.ticket}", f"POST {self.ticket}/status"
        assert self.agent.call(patch, json={"priority": "urgent"})["due"] == "2030-01-31"
        assert self.agent.call(patch, json={"due": None})["due"] is None
        for change in ({"title": None}, {"title": ""}, {"priority": "high"}, {"org": 2}):
            self.agent.call(patch, 422, json=change)
        self.agent.call(patch, 409, json={"assignee": self.stranger.call("GET /users/me")["id"]})
        for status in (200, 409):
            self.agent.call(move, status, json={"to": "pending"})

    def check_stored_data(self):
        ticket = self.customer.call(f"GET {self.ticket}")
        assert (ticket["status"], ticket["priority"], ticket["due"]) == ("pending", "urgent", None)
        assert ticket["html"] == "<p>No <em>toner</em>, &lt;b&gt;again</p>\n"
        assert self.agent.call(f"GET {self.file}") == b"\xff\x00"
        assert self.titles("q=TONER") == ["Order", "Printer"]
        before = f"before={self.internal.rpartition('/')[2]}"
        for query in ("q=toner+aga", "q=toner&status=pending", "priority=urgent", before):
            assert self.titles(query) == ["Printer"], query

    def check_isolation(self):
        borrowed = self.ticket.replace(self.org, self.other)
        for path in (self.ticket, borrowed, self.file, self.item, f"{self.org}/tickets"):
            self.stranger.call(f"GET {path}", 404)
            Client(self.service).call(f"GET {path}", 401)
        self.customer.call(f"GET {self.internal}", 404)
        self.customer.call(f"PATCH {self.ticket}", 403, json={"priority": "low"})
        own = self.customer.call(f"GET {self.org}/tickets")
        assert [ticket["title"] for ticket in own] == ["Printer"]
        self.customer.call("PATCH /users/me", 422, json={"is_superuser": True})
        self.customer.call("PATCH /users/me", 409, json={"email": "ANN@example.com"})
        self.agent.invite(self.org, "bob", "owner", 403)
        self.owner.call("GET /users", 403)
        self.owner.call("POST /users", 403, json={"email": "x@example.com", "password": "x" * 8})
        self.agent.call(f"POST {self.org}/upgrades", 403, json={"seats": 1})
        self.stranger.call(f"POST {self.org}/tickets", 403, json={"title": "Spam"})
        for method in ("GET", "DELETE"):
            self.owner.call(f"{method} /users/{self.agent.call('GET /users/me')['id']}", 404)

    def demote_a_listener(self):
        url = self.service.url(f"{self.org}/live")
        with self.service.http.stream("GET", url, headers=self.agent.headers) as stream:
            events = (json.loads(x[5:]) for x in stream.iter_lines() if x.startswith("data:"))
            assert next(events) == {"status": "connected"}

            def edit_and_listen():
                self.owner.call(f"PATCH {self.internal}", json={"title": "Live"})
                return next(events, {}).get("title")

            assert edit_and_listen() == "Live"
            self.owner.invite(self.org, "bob", "customer")
            self.owner.call(f"PATCH {self.ticket}", json={"body": "Not for bob"})
            assert edit_and_listen() == "Live"  # which he has written himself

    def complete_upgrades(self, approved):
        rejected, declined = (self.owner.order(self.org, seats) for seats in (1, DECLINED_SEATS))
        for upgrade in (approved, rejected):
            self.owner.wait_for(upgrade, "waiting")
            for user, status in ((self.owner, 403), (self.root, 204), (self.root, 409)):
                user.call(f"POST {upgrade}/decision", status, json={"approve": upgrade == approved})
        for upgrade, status, requests in (
            (approved, "active", ["/charge", "/charge", "/provision"]),
            (rejected, "refunded", ["/charge", "/refund"]),
            (declined, "declined", ["/charge"]),
        ):
            self.owner.wait_for(upgrade, status)
            sent = [one for one in self.service.provider.received if one[0] in upgrade]
            assert [path for _, path, _ in sent] == requests
            assert len({key for _, _, key in sent}) == len(set(requests))
        assert self.owner.call(f"GET {approved}")["total"] == "44.59"
        assert [org["seats"] for org in self.owner.call("GET /orgs")] == [6]
        self.stranger.call(f"GET {approved}", 404)
        self.owner.invite(self.org, "eve", "agent")

    def recover_and_delete_an_account(self):
        anonymous, account = Client(self.service), self.customer.call("GET /users/me")["id"]
        anonymous.call("POST /password-recovery/cy@example.com")
        (mail,) = wait_until(lambda: self.service.relay.received, "the code is mailed")
        reset = {"token": re.search(r"Your code: (\S+)", mail)[1], "new_password": "black coffee"}
        for status in (204, 400):
            anonymous.call("POST /reset-password", status, json=reset)
        self.customer.call("GET /users/me", 401)
        self.service.login("cy", "black coffee").call("DELETE /users/me", 204)
        assert self.root.call("GET /users")["count"] == 4
        self.owner.call(f"DELETE {self.org}/members/{account}", 404)


def add_tenant(owner, name, customer):
    """Create an organization with one of everything, and return the paths of its rows."""
    org, user = owner.create("/orgs", name=name), customer["id"]
    owner.invite(org, customer["email"].partition("@")[0], "customer")
    for priority in ("urgent", "low", "normal"):
        ticket = owner.create(f"{org}/tickets", title=f"{priority} printer", priority=priority)
    owner.call(f"POST {ticket}/status", json={"to": "pending"})
    number = owner.call(f"POST {ticket}/files", 201, files={"file": b"scan"})["number"]
    return {
        "orgs": org,
        "users": f"/users/{user}",
        "members": f"{org}/members/{user}",
        "tickets": ticket,
        "files": f"{ticket}/files/{number}",
        "items": owner.create("/items", title="Call back"),
        "upgrades": owner.order(org, 1),
    }


def rows_read(service, user, path):
    """Return the handler of a page, and the rows that one request to it reads."""

    def counters():
        metrics = service.nodes["n1"].get("/__soma/metrics")
        return dict(re.findall(r"soma_rows_read_total\{(.*)\} (\d+)", metrics))

    before = counters()
    user.call(f"GET {path}")
    ((handler, rows),) = counters().items() - before.items()
    return handler, int(rows) - int(before.get(handler, 0))


def page_costs(service, root, owner, paths):
    queries = ("", "q=printer", "q=printer+low", "q=none", "status=open", "status=solved")
    queries += ("priority=urgent", "before=9999&limit=2", "q=printer&status=open&priority=low")
    pages = ["/orgs", "/items", "/users/me", *(f"{paths['orgs']}/tickets?{q}" for q in queries)]
    pages += [paths[name] for name in ("tickets", "files", "items", "upgrades")]
    return [
        *(rows_read(service, owner, page) for page in pages),
        *(rows_read(service, root, page) for page in ("/users?limit=3", paths["users"])),
    ]


def test_no_page_reads_more_with_100_tenants_than_with_10(service):
    service.options = {"n1": ("--pause-jobs",)}
    service.start()
    root, tenants, costs = service.login("root"), [], []
    for number in range(1, 101):
        owner = service.user(f"owner{number}") if number in (1, 10, 100) else root
        if number % 20 == 1:  # Hashing a password is slow, so tenants share their users.
            customer = service.signup(f"customer{number}")
        tenants.append((owner, add_tenant(owner, str(number), customer)))
        if number in (10, 100):  # A scan from either end would pass all others for one of these.
            costs.append([page_costs(service, root, *tenants[at]) for at in (0, -1)])
    print(*costs[1][0], sep="\n")
    assert costs[1] == costs[0]
    paths = service.nodes["n1"].get("/openapi.json")["paths"]
    pages = [x for x in paths if "get" in paths[x] and not x.endswith(("/live", "/health-check"))]
    assert len(dict(costs[0][0])) == len(pages)


@pytest.mark.parametrize("examples", ci_keeps([3, 50], 3))
def test_schemathesis_finds_no_error_and_no_response_outside_the_schema(examples, service):
    service.start()
    root, node = service.login("root"), service.nodes["n1"]
    paths = add_tenant(root, "Acme", service.signup("cy"))
    root.wait_for(paths["upgrades"], "waiting")
    settings = []
    for path in node.get("/openapi.json")["paths"]:
        variables = re.findall(rf"/({'|'.join(paths)})/\{{(\w+)\}}", path)
        settings += ["[[operations]]", f'include-path = "{path}"', "[operations.parameters]"]
        settings += (f'"path.{name}" = "{paths[x].rpartition("/")[2]}"' for x, name in variables)
    Path("schemathesis.toml").write_text("\n".join(settings), "utf-8")
    checks = "not_a_server_error,status_code_conformance,content_type_conformance"
    command = ["run", f"http://{node.address}/openapi.json", "--seed", "1", "-n", str(examples)]
    command += ["--checks", f"{checks},response_headers_conformance,response_schema_conformance"]
    command += ["--phases", "fuzzing" if examples < 50 else "coverage,fuzzing"]
    command += ["-H", f"Authorization: {root.headers['Authorization']}"]
    command += ["--exclude-path-regex", "/live$"]  # The stream never ends.
    for selection in ("--exclude-method", "--include-method"):  # Deletions come last.
        with warnings.catch_warnings(action="default"):
            done = CliRunner().invoke(schemathesis, [*command, selection, "DELETE"])
        print(done.output)
        assert done.exit_code == 0
    root.call(f"GET {paths['items']}", 404)  # It had the real ids, and a valid token to the end.
