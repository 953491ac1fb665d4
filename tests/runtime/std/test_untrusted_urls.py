"""The option `untrusted` of `http_request`, and redirects that would drop a request's body."""

import ssl
import subprocess
from ipaddress import ip_address
from unittest.mock import patch

import pytest
import trio
import trio.testing

from somart import SomaError, std
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.operations.status.error_stats import failing_work
from somart.core.operations.status.node_overview import state_of
from somart.core.operations.status.waiting_work import late_jobs
from somart.core.txn.outbox.job_failures import error_of
from somart.http_client import pool
from somart.http_client.public_addresses import is_public, may_be_public
from tests.runtime.std.fake_internet import PUBLIC, FakeInternet
from tests.runtime.std.http_provider import attempt_of, no_proxy
from tests.support.programs import compile_text

__all__ = ["no_proxy"]  # fixtures

INTERNAL_V4 = """0.0.0.0 0.1.2.3 10.255.255.255 100.64.0.0 100.127.255.255 127.0.0.1 127.9.9.9
    168.63.129.16 169.254.169.254 172.16.0.0 172.31.255.255 192.0.0.192 192.0.2.1 192.88.99.1
    192.168.1.1 198.19.0.1 198.51.100.1 203.0.113.1 224.0.0.1 240.0.0.1 255.255.255.255"""
PUBLIC_V4 = "1.1.1.1 11.0.0.0 100.63.255.255 100.128.0.0 172.15.255.255 172.32.0.0 223.255.255.255"
INTERNAL_V6 = """:: ::1 ::127.0.0.1 ::ffff:0:10.0.0.1 64:ff9b:1::1 100::1 2001::1 2001:db8::1
    2002:7f00:1:: 3fff::1 fc00::1 fd00:ec2::254 fe80::1 fec0::1 ff02::1 2606:4700::1%eth0"""


@pytest.fixture
def internet():
    return FakeInternet()


async def post(url, **options):
    return await std.http_request("POST", url, {"body": "event", "untrusted": True, **options})


@pytest.mark.parametrize("prefix", ["", "::ffff:", "64:ff9b::"])
def test_ipv4_addresses_are_classified_inside_ipv6_too(prefix):
    addresses = f"{INTERNAL_V4} {PUBLIC_V4}".split()
    assert [text for text in addresses if is_public(ip_address(prefix + text))] == PUBLIC_V4.split()


def test_only_global_ipv6_addresses_are_public():
    public = ["2001:4860::8888", "2606:4700::1"]
    assert [text for text in INTERNAL_V6.split() + public if is_public(ip_address(text))] == public


def test_other_spellings_of_loopback_need_no_lookup():
    loopback = ["127.1", "2130706433", "0x7f000001", "0177.0.0.1", "::1", "a.LOCALHOST."]
    others = ["localhost.example", "127.0.0.1.example", PUBLIC]
    assert list(filter(may_be_public, loopback + others)) == others


@pytest.mark.parametrize("addresses", [["10.0.0.1"], [PUBLIC, "::1"], ["::ffff:127.0.0.1"]])
def test_a_name_with_an_internal_address_is_rejected(internet, addresses):
    internet.records["a.test"] = [addresses]
    error = "http://a.test/200: a.test is not a public address"
    assert internet.run(post, "http://a.test/200") == {"status": 0, "error": error, "retry": False}
    assert internet.connections == []


@pytest.mark.parametrize("url", ["https://", "https://a.test:abc/", "ftp://a.test/"])
def test_a_malformed_url_is_not_retried(internet, url):
    assert internet.run(post, url)["retry"] is False


def test_the_connection_goes_to_the_checked_address_and_past_any_proxy(internet, monkeypatch):
    monkeypatch.setenv("no_proxy", "")
    monkeypatch.setenv("http_proxy", "http://proxy.test")
    internet.records["a.test"] = [[PUBLIC], ["127.0.0.1"]]
    assert internet.run(post, "http://a.test/200")["status"] == 200
    assert (internet.connections, internet.requests) == ([PUBLIC], ["POST a.test event"])


@pytest.mark.parametrize("host", ["inside.test", "127.0.0.1", "[::1]", "a.test:81"])
def test_a_redirect_is_checked_too(internet, host):
    internet.records = {"inside.test": [["10.0.0.1"]], "a.test": [[PUBLIC], ["10.0.0.1"]]}
    reply = internet.run(post, f"http://a.test/307?http://{host}/200")
    assert reply["error"].endswith("is not a public address")
    assert internet.connections == [PUBLIC]


@pytest.mark.parametrize("host", ["inside.test", "127.0.0.1"])
def test_a_public_host_cannot_redirect_to_a_private_one_by_default(internet, host):
    internet.records["inside.test"] = [["10.0.0.1"]]
    url = f"http://a.test/302?http://b.test/302?http://{host}/200"
    error = internet.run(std.http_request, "GET", url)["error"]
    assert error.endswith(f"{host} is not a public address")
    assert set(internet.connections) == {"a.test", PUBLIC}
    assert internet.run(std.http_request, "GET", url, {"untrusted": False})["status"] == 200


def test_a_private_host_of_the_program_may_redirect_to_another(internet):
    internet.records = {"inside.test": [["10.0.0.1"]], "other.test": [["10.0.0.2"]]}
    reply = internet.run(std.http_request, "GET", "http://inside.test/302?http://other.test/200")
    assert (reply["status"], internet.connections) == (200, ["inside.test", "other.test"])


def test_the_connection_of_a_trusted_request_is_not_reused(internet):
    async def statuses():
        url = "http://inside.test/200"
        return [(await post(url, untrusted=flag))["status"] for flag in (False, True, False)]

    internet.records["inside.test"] = [["10.0.0.1"]]
    assert internet.run(statuses) == [200, 0, 200]
    assert internet.connections == ["inside.test"]


def test_the_next_address_is_tried_and_a_failed_lookup_can_be_retried(internet):
    internet.records = {"a.test": [["2606:4700::1", PUBLIC]], "gone.test": [[]]}
    internet.unreachable = {"2606:4700::1"}
    assert internet.run(post, "http://a.test/200")["status"] == 200
    error = "http://gone.test/: cannot connect: Name or service not known"
    assert internet.run(post, "http://gone.test/") == {"status": 0, "error": error}


@pytest.mark.slow
def test_the_certificate_must_have_the_name_in_the_url(internet, tmp_path, monkeypatch):
    command = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2
        -subj /CN=a.test -addext subjectAltName=DNS:a.test,IP:{PUBLIC} -keyout key -out cert"""
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    internet.tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    internet.tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    trusted = ssl.create_default_context(cafile=tmp_path / "cert")
    monkeypatch.setattr(pool, "_ssl_context", lambda: trusted)

    async def replies():
        return await post("https://a.test/200"), await post("https://b.test/200")

    named, other = internet.run(replies)
    assert named["status"] == 200
    assert "not valid for 'b.test'" in other["error"]


@pytest.mark.parametrize("value", ["true", None])
def test_the_option_must_be_a_bool(internet, value):
    async def main():
        with pytest.raises(SomaError, match="`untrusted` is a Bool"):
            await post("http://a.test/200", untrusted=value)

    internet.run(main)


@pytest.mark.parametrize(
    ("method", "status", "options", "next_request"),
    [
        ("POST", 301, {}, None),
        ("POST", 302, {}, None),
        ("DELETE", 302, {}, None),
        ("POST", 303, {"untrusted": True}, None),
        ("POST", 301, {"redirects": 0}, None),
        ("POST", 308, {"redirects": 0}, None),
        ("POST", 303, {}, "GET a.test"),
        ("PUT", 301, {}, "PUT a.test event"),
        ("POST", 308, {"untrusted": True}, "POST a.test event"),
        ("GET", 302, {"untrusted": True, "body": ""}, "GET a.test"),
    ],
)
def test_a_job_fails_if_a_redirect_would_drop_its_body(
    internet, method, status, options, next_request
):
    async def job():
        with attempt_of():
            url = f"http://a.test/{status}?/200"
            return await std.http_request(method, url, {"body": "event", **options})

    failure = error_of(internet.run(job))
    if next_request is None:
        assert (failure["status"], failure["retry"], internet.requests[1:]) == (status, False, [])
    else:
        assert (failure, internet.requests[1:]) == (None, [next_request])


def test_outside_a_job_only_a_moved_url_fails(internet):
    assert (
        "not delivered" in internet.run(std.http_request, "POST", "http://a.test/301?/200")["error"]
    )
    assert internet.run(std.http_request, "POST", "http://a.test/302?/200")["body"] == ""


HOOKS = """cell Hooks {
    on begin(url: String, untrusted: Bool) {
        for _ in range(0, 30) { later JOB(url, untrusted) [tries 1, timeout TIMEOUT] }
    }
    on returns(url: String, untrusted: Bool) [outside] { http_request("POST", url, { untrusted }) }
    on inside(url: String, untrusted: Bool) { http_request("POST", url, { untrusted }) }
    on raises(url: String, untrusted: Bool) [outside] {
        require returns(url, untrusted).status == 204 else 502 "not delivered"
    }
    on reports(url: String, untrusted: Bool) [outside] { returns(url, untrusted) }
    on reports_failed(url: String, untrusted: Bool, error: Map) {
        if error.status == 500 { fail(500, "a bug") }
    }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("job", "path", "is_untrusted", "verdict"),
    [
        ("returns", "503", True, "Healthy"),
        ("returns", "hang", True, "Healthy"),
        ("returns", "307?http://localhost/", True, "Healthy"),
        ("inside", "401", True, "Healthy"),
        ("raises", "503", True, "Healthy"),
        ("reports", "503", True, "Healthy"),
        ("returns", "503", False, "Degraded"),
        ("raises", "200", True, "Degraded"),
        ("reports", "500", True, "Degraded"),
    ],
)
def test_only_the_services_own_failures_degrade_it(internet, job, path, is_untrusted, verdict):
    text = HOOKS.replace("JOB", job).replace("TIMEOUT", "100ms" if path == "hang" else "1min")
    with App(compile_text(text), StandaloneEngine()) as app:
        app.call("Hooks", "begin", [f"http://a.test/{path}", is_untrusted])
        internet.run(JobDispatcher(app, lambda _: None).run_due_jobs)
        state = state_of(app, {}, None)
        assert (state["verdict"]["word"], bool(state["attention"])) == (verdict, True)
        if job != "reports":  # a failing callback is no queue
            assert bool(failing_work(app)) == (verdict == "Degraded")


def hooks_app(job, options):
    text = HOOKS.replace("JOB", job).replace("tries 1, timeout TIMEOUT", options)
    return App(compile_text(text), StandaloneEngine())


@pytest.mark.slow
@pytest.mark.parametrize("job", ["returns", "inside", "raises"])
@pytest.mark.parametrize("tries", ["forever", "5"])
def test_a_redirected_post_is_not_repeated(internet, job, tries):
    with hooks_app(job, f"tries {tries}") as app:
        app.call("Hooks", "begin", ["http://a.test/302?/204", False])
        internet.run(JobDispatcher(app, lambda _: None).run_due_jobs)
        [jobs] = [item for item in state_of(app, {}, None)["attention"] if item["kind"] == "call"]
    assert (jobs["stopped"], jobs["count"], len(internet.requests)) == (True, 30, 30)


def verdict_after_an_hour(app):
    with patch.object(app.engine, "clock", return_value=app.engine.clock() + 3_600_000):
        return state_of(app, {}, None)["verdict"]["word"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "is_untrusted", "verdict"),
    [
        ("by url, at_once 2", True, "Healthy"),
        ("by url, at_once 2", False, "Degraded"),
        ("at_once 2", True, "Degraded"),
    ],
)
def test_only_jobs_behind_a_hanging_customer_are_not_overdue(
    internet, limit, is_untrusted, verdict
):
    async def verdict_during_request():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(JobDispatcher(app, lambda _: None).run_due_jobs)
            while len(internet.requests) < 3:  # so that an attempt has timed out
                await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
            return verdict_after_an_hour(app)

    with hooks_app("returns", f"{limit}, timeout 200ms, pause 5min..5min") as app:
        app.call("Hooks", "begin", ["http://a.test/hang", is_untrusted])
        assert verdict_after_an_hour(app) == "Degraded"  # no node runs any
        assert internet.run(verdict_during_request) == verdict


@pytest.mark.slow
@pytest.mark.parametrize(("is_untrusted", "verdict"), [(True, "Healthy"), (False, "Degraded")])
def test_jobs_for_a_failing_endpoint_are_not_overdue(internet, is_untrusted, verdict):
    with hooks_app("returns", "by url, pause 5min..5min") as app:
        app.call("Hooks", "begin", ["http://a.test/503", is_untrusted])
        internet.run(JobDispatcher(app, lambda _: None).run_due_jobs)
        app.call("Hooks", "begin", ["http://a.test/503", is_untrusted])
        assert verdict_after_an_hour(app) == verdict


@pytest.mark.slow
def test_jobs_behind_a_retry_are_not_blamed_on_the_nodes(internet):
    with hooks_app("returns", "by url, pause 5min..5min") as app:
        app.call("Hooks", "begin", ["http://a.test/503", False])
        internet.run(JobDispatcher(app, lambda _: None).run_due_jobs)
        with patch.object(app.engine, "clock", return_value=app.engine.clock() + 3_600_000):
            [delay] = late_jobs(app, app.engine.hints())
    assert (len(internet.requests), "behind a failing job" in delay.message) == (1, True)
