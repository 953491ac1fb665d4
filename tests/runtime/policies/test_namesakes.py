"""Jobs, idempotency keys and rate limits belong to a user with the claims that policies read."""

import random

import pytest

from somart.core.context.call_context import JobAudience
from somart.core.http.access.idempotency import purged_record
from somart.core.policies.claim_digests import ClaimDigests
from somart.testing import TestApp
from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell type Claims { tenant: String, theme: String = "", iat: Int = 0 }
cell type Invoice { tenant: String }
cell A {
    memory { invoices: List<Invoice> [persistent] }
    policy "tenants" for i in invoices { CONDITION }
    on _tenant_of(claims: Claims) -> String { claims.tenant }
    on login(tenant: String, theme: String, iat: Int) [public] {
        sign_in("admin", [], { tenant, theme, iat })
    }
    on add(req: Request) [user] {
        invoices.append({ tenant: req.claims.tenant })
        invoices.list |> map(i => i.tenant)
    }
    on ask() [user] { later _collect(1) [in 1h, unique "export", caller] }
    on ask_bypassing() [user, bypass_policies] { later _noop() [in 1h, unique "noop", caller] }
    on stop() [user] { cancel _collect(1) }
    on _collect(n: Int) { invoices.list |> map(i => i.tenant) }
    on _noop() { 1 }
    on status(key: String) [user] { [job_status(key)?.state, job_status(key)?.result] }
}
"""
DIRECT = "i.tenant == caller.claims.tenant && caller.claims.iat >= 0"


def serve(condition=DIRECT):
    return Served(PROGRAM.replace("CONDITION", condition))


@pytest.fixture(scope="module")
def spec():
    return serve().spec


def admins(app, *tenants, **more):
    return [app.as_user("admin", [], {"tenant": tenant, **more}).A for tenant in tenants]


def test_each_tenant_has_its_own_job_under_a_key(spec):
    with TestApp(spec, None) as app:
        users = red, blue, green, grey = admins(app, "red", "blue", "green", "grey")
        for user in (red, blue, green):
            user.add()
            user.ask()
            user.ask()
        red.ask_bypassing()
        grey.stop()
        blue.stop()
        app.clock.move(hours=2)
        assert [user.status("export") for user in users] == [
            ["done", ["red"]],
            ["cancelled", None],
            ["done", ["green"]],
            [None, None],
        ]
        assert [user.status("noop")[0] for user in (red, blue)] == ["done", None]
        assert admins(app, "green", theme="dark", iat=9)[0].status("export")[1] == ["green"]


def test_the_jobs_of_version_0_4_keep_their_owner_and_key(spec, monkeypatch):
    with TestApp(spec, None) as app:
        ann, (red,) = app.as_user("ann", [], {"tenant": "red"}).A, admins(app, "red")
        red.add()
        with monkeypatch.context() as patch:
            patch.setattr(ClaimDigests, "of", lambda *_: "")
            ann.ask()
            red.ask()
        app.clock.move(minutes=30)
        red.ask()
        app.clock.move(minutes=35)
        assert [user.status("export") for user in (ann, red)] == [["done", ["red"]]] * 2


def test_an_audience_has_the_fields_that_version_0_9_reads():
    audience = JobAudience("ann").keeping(["read own"], "a:b")
    assert (len(audience), audience.keeping([]).claims) == (6, "a:b")


def add(served, tenant, theme="", iat=0):
    cookie = served.ask("POST", f"/login?tenant={tenant}&theme={theme}x&iat={iat}").headers
    headers = {"Cookie": cookie["set-cookie"].partition(";")[0], "Idempotency-Key": "k"}
    return served.ask("POST", "/add", headers=headers).json


@pytest.mark.parametrize(
    ("condition", "theme"),
    [
        (DIRECT, "dark"),
        ("i.tenant == _tenant_of(caller.claims)", "dark"),
        ("let claims = caller.claims  i.tenant == claims.tenant && caller.claims.iat >= 0", ""),
    ],
)
def test_an_idempotency_key_stays_in_its_tenant(condition, theme):
    served, tenants = serve(condition), ["red", "blue", "green"]
    assert [add(served, tenant) for tenant in tenants] == [[tenant] for tenant in tenants]
    assert [add(served, tenant, theme, 9) for tenant in tenants] == [[x] for x in tenants]


def test_a_retry_across_an_upgrade_or_a_rollback_runs_once(monkeypatch):
    for is_old in ([True, False], [False, True]):
        served = serve()
        for ignores_claims in is_old:
            with monkeypatch.context() as patch:
                if ignores_claims:
                    patch.setattr(ClaimDigests, "of", lambda *_: "")
                assert add(served, "red") == ["red"]


def test_a_purged_response_stays_in_its_tenant():
    served = serve()
    add(served, "red")
    (table,) = served.answers.tables
    with served.app.transaction() as transaction:
        ((key, entry),) = transaction.stream(table)
        transaction.write(
            table, key, type(entry)(purged_record(entry.value), entry.written, entry.expires)
        )
    assert "purged" in add(served, "red")["error"]
    assert add(served, "blue") == ["blue"]


@pytest.mark.parametrize(
    ("condition", "claims"),
    [
        ("i.tenant == caller.claims.event_id", lambda tenant: {"event_id": tenant}),
        ("i.tenant == caller.claims.sid", lambda tenant: {"sid": tenant}),
        ("contains(caller.claims.values, i.tenant)", lambda tenant: {"org": tenant}),
    ],
)
def test_any_claim_that_a_policy_reads_can_name_the_tenant(condition, claims):
    untyped = PROGRAM.split("\n", 2)[2].replace("claims: Claims", "claims: Map")
    with TestApp(Served(untyped.replace("CONDITION", condition)).spec, None) as app:
        red, blue = (app.as_user("admin", [], claims(tenant)).A for tenant in ("red", "blue"))
        red.ask()
        assert [user.status("export")[0] for user in (red, blue)] == ["waiting", None]


LIMITED = """
cell type Claims { tenant: String [wire("org")], theme: String }
cell type Invoice { tenant: String }
cell A [rate_limit(9, "1h", user)] {
    memory { invoices: List<Invoice> [persistent] }
    policy "tenants" for i in invoices { i.tenant == caller.claims.tenant }
    on identify(token: String) -> Caller? [authenticate] {
        let parts = split(token, ".")
        return { user: "admin", claims: { tenant: parts[0], theme: parts[1] } }
    }
    on add(req: Request) [POST "/add", user, rate_limit(3, "1h", user)] {
        invoices.append({ tenant: req.claims.tenant })
        invoices.len
    }
    on total() [GET "/total", rate_limit(2, "1h", user)] { invoices.len }
    on ask() [GET "/ask", user, effects] { later _noop() [in 1h, unique "export", caller] }
    on status() [GET "/status", user] { job_status("export")?.state }
    on _noop() { 1 }
}
"""
REQUESTS = ["POST /add", "GET /total", "HEAD /total", "GET /ask", "GET /status"]


def responses_to(tenant, requests):
    served, responses = Served(LIMITED), []
    for sender, line, theme, key in requests:
        headers = {"Authorization": f"Bearer {sender}.{theme}", "Idempotency-Key": key}
        response = served.ask(*line.split(), headers=headers)
        if sender == tenant:
            responses.append((response.status, response.body))
    return responses


@pytest.mark.parametrize("seed", range(3))
def test_no_response_depends_on_the_requests_of_a_namesake(seed):
    choose = random.Random(seed).choice
    options = ("red", "blue"), REQUESTS, ("dark", "light"), "jk"
    requests = [tuple(map(choose, options)) for _ in range(40)]
    alone = responses_to("red", [request for request in requests if request[0] == "red"])
    assert {status for status, _ in alone} >= {200, 429}
    assert responses_to("red", requests) == alone


def test_a_claim_that_no_policy_reads_gives_no_new_budget():
    requests = [("red", "GET /total", theme, "k") for theme in "abc"]
    assert [status for status, _ in responses_to("red", requests)] == [200, 200, 429]
