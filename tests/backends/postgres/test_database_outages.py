"""Real nodes report a failing database clearly, recover by themselves, and count each call once."""

import re
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from somart import SomaError
from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token
from somart.core.node.database_url import VARIABLE, DatabaseUrl
from somart.postgres.store.connections.connection import connect
from tests.backends.postgres.database_faults import MANIFEST, start_nodes
from tests.backends.postgres.faulty_proxy import (
    CUTS,
    Proxy,
    before_response,
    delay_request,
    truncate_request,
)
from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.ports import free_port
from tests.support.postgres import PASSWORD, USER, PostgresServer, database_name, url_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Counters {
    memory {
        counts: Map<String, Int> [persistent]
        own: Map<String, Int> [persistent, local]
    }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on add(key: String) { counts.set(key, count(key) + 1)  count(key) }
    on count(key: String) { counts.get(key) ?? 0 }
    on draw(key: String) { counts.set(key, next_id())  count(key) }
    on reset(key: String) { counts.set(key, 0)  0 }
    on count_or_null(key: String) { try { count(key) }.value }
    on delegated_count(key: String) { delegate("Counters", "count", key) }
    on add_both(key: String) { own.set(key, (own.get(key) ?? 0) + 1)  add(key) }
    on both(key: String) { [count(key), own.get(key) ?? 0] }
}
"""


@dataclass
class Site:
    """A server with two nodes. `node` reaches it through `proxy`, and `other` directly."""

    server: PostgresServer
    database: str
    proxy: Proxy
    node: ClusterNode
    other: ClusterNode

    def disconnect(self):
        self.server.execute(
            f"select pg_terminate_backend(pid, 5000) from pg_stat_activity where usename = '{USER}'"
        )

    @contextmanager
    def altered(self, change, undo):
        """Change the server during the block, for the sessions that exist too."""
        self.server.execute(change, self.database)
        self.disconnect()
        try:
            yield
        finally:
            self.server.execute(f"begin read write; {undo}; commit", self.database)


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return build(PROGRAM, tmp_path_factory.mktemp("counters"), MANIFEST)


@pytest.fixture(scope="module")
def site(package, tmp_path_factory):
    with (
        PostgresServer(max_connections="40") as server,
        Proxy(server.port) as proxy,
        Cluster(package, tmp_path_factory.mktemp("site"), has_local_data=True) as cluster,
    ):
        url = server.create_database()
        name = database_name(url)
        yield Site(server, name, proxy, *start_nodes(cluster, url_of(name, proxy.port), url))


@pytest.fixture
def key(request):
    """A key that no other test uses."""
    return "".join(filter(str.isalnum, request.node.name))


def call(node, handler, key, **headers):
    return node.request("POST", f"/{handler}", {"key": key}, **headers)


def result(node, handler, key, **headers):
    """Return the result of a call, which is retried while the node responds with 503."""

    def attempt():
        response = call(node, handler, key, **headers)
        assert response.status in (200, 503), response
        return response.status == 200 and [response.body]

    (body,) = wait_until(attempt, f"{node.name} has recovered")
    return body["result"] if isinstance(body, dict) else body


def commit_of(key):
    """Match the commit that writes a key, and not those of a node's background work."""
    return rb"(?s)soma[._]commit.*" + key.encode()


# --- outages --------------------------------------------------------------------------------------


@contextmanager
def shut_down(site):
    site.server.stop()
    try:
        yield
    finally:
        site.server.start()


@contextmanager
def standby(site):
    site.server.stop()
    (site.server.data / "standby.signal").touch()
    site.server.start()
    try:
        yield
    finally:
        site.server.execute("select pg_promote()")


def read_only(site):
    setting = f"alter database {site.database} %s default_transaction_read_only"
    return site.altered(setting % "set" + " = on", setting % "reset")


def without_privilege(site):
    return site.altered(
        f"revoke all on schema soma from {USER}", f"grant all on schema soma to {USER}"
    )


def out_of_connections(site):
    limit = f"alter role {USER} connection limit"
    return site.altered(f"{limit} 0", f"{limit} -1")


def other_password(site):
    password = f"alter role {USER} password"
    return site.altered(f"{password} 'rotated'", f"{password} '{PASSWORD}'")


@contextmanager
def unreachable(site):
    site.proxy.silence()
    try:
        yield
    finally:
        site.proxy.heal()


OUTAGES = {
    shut_down: "Connection refused|closed the connection",
    standby: "standby",
    read_only: "read-only",
    without_privilege: "permission denied",
    out_of_connections: "too many connections",
    other_password: "password authentication failed",
    unreachable: "no response|timeout",
}
ENDS_A_START = (without_privilege, other_password)
"""A node waits for the others. That includes `shut_down`, since the proxy accepts connections."""
ONLY_IN_SOAK = (other_password, unreachable)


def start_up_error(package, folder, url):
    """Return the log of a node that must fail to start."""
    with Cluster(package, folder, has_local_data=True) as cluster:
        node = cluster.add(environment={VARIABLE: url})
        node.start()
        assert node.process.wait(60) == 1
    assert PASSWORD not in node.log
    assert "Traceback" not in node.log
    return node.log


@pytest.mark.parametrize(
    "outage",
    [pytest.param(one, marks=[pytest.mark.soak] if one in ONLY_IN_SOAK else []) for one in OUTAGES],
)
def test_an_outage_is_reported_and_ends_without_a_restart(site, package, tmp_path, key, outage):
    def add(node, number):
        """Sessions from an outage can outlast it, so a forwarded call may end with 504."""

        def attempt():
            response = call(node, "add", key, Idempotency_Key=f"{key}{number}")
            assert response.status in (200, 503, 504), response
            return response.status == 200 and response.body["result"]

        assert wait_until(attempt, f"{node.name} has recovered") == number

    add(site.node, 1)
    with outage(site):
        url = site.node.environment[VARIABLE]
        if outage in ENDS_A_START:
            log = start_up_error(package, tmp_path, url)
            assert re.search(f"error: .*({OUTAGES[outage]})", log)
        else:
            with Cluster(package, tmp_path, has_local_data=True) as cluster:
                starting = cluster.add(environment={VARIABLE: url})
                starting.start()
                starting.wait_for_log(f"(waiting|warning).*({OUTAGES[outage]})")
                assert PASSWORD not in starting.log
        # Unlike `add`, this is never forwarded to a node that still reaches the database.
        response = call(site.node, "add_both", key + "new", **{TOKEN_HEADER: dashboard_token()})
        assert (response.status, response.body.get("definite")) == (503, True), response
        assert "Retry-After" in response.headers
        assert response.body["error"] == "the database is unavailable"
        wait_until(lambda: re.search(OUTAGES[outage], site.node.log), "the reason is logged")
    add(site.node, 2)
    add(site.other, 3)
    assert result(site.other, "count", key + "new") == 0
    assert PASSWORD not in str(response) + site.node.log + site.other.log
    assert "Traceback" not in site.node.log + site.other.log


def test_a_missing_schema_privilege_is_named(site, package, tmp_path):
    log = start_up_error(package, tmp_path, url_of("postgres", site.server.port))
    assert "the role needs CREATE on the database" in log


def test_the_error_gives_the_reason_for_each_host(site):
    ports = free_port(), site.server.port
    with (
        pytest.raises(SomaError, match=r'Connection refused; .* "absent" does not exist'),
        connect(DatabaseUrl(url_of("absent", *ports))),
    ):
        pass


def test_a_failed_read_cannot_be_caught(site, key):
    with shut_down(site):
        assert call(site.node, "count_or_null", key).status == 503
        assert call(site.node, "delegated_count", key).status == 503
    assert result(site.node, "count_or_null", key) == 0


# --- commits --------------------------------------------------------------------------------------


@pytest.mark.parametrize("cut", CUTS)
def test_an_interrupted_commit_has_a_definite_outcome(site, key, cut):
    assert result(site.node, "add_both", key) == 1
    injected = site.proxy.injected
    site.proxy.once(cut, commit_of(key))
    assert result(site.node, "add_both", key) == 2
    assert site.proxy.injected == injected + 1
    site.proxy.wait_for_late_requests()
    assert result(site.node, "both", key) == [2, 2]


def test_a_late_commit_is_fenced_although_it_has_read_nothing(site, key):
    site.proxy.once(delay_request, commit_of(key))
    result(site.node, "reset", key)
    assert result(site.node, "add", key) == 1
    site.proxy.wait_for_late_requests()
    assert result(site.other, "count", key) == 1


@pytest.mark.parametrize("applied", [False, True])
def test_an_unknown_outcome_gives_504_and_its_retry_counts_once(site, key, applied):
    """The commit that is not applied is half sent, so the other node must also break its locks."""

    def vanish(link):
        truncate_request(link)
        site.proxy.silence()

    site.proxy.once(before_response(site.proxy.silence) if applied else vanish, commit_of(key))
    try:
        response = call(site.node, "add_both", key, Idempotency_Key=key)
        assert (response.status, response.body["definite"]) == (504, False), response
        assert result(site.other, "add_both", key, Idempotency_Key=key) == 1
    finally:
        site.proxy.heal()
    assert result(site.other, "both", key) == [1, int(not applied)]
    assert result(site.node, "both", key) == [1, int(applied)]


@pytest.mark.soak
def test_a_node_breaks_the_locks_of_its_own_half_sent_commit(site, key):
    site.proxy.once(truncate_request, commit_of(key))
    assert call(site.node, "add", key).status in (503, 504)
    assert result(site.node, "add", key) == 1


@pytest.mark.parametrize("applied", [False, True])
def test_a_node_that_dies_in_a_commit_keeps_local_memory_in_step(site, key, applied):
    def kill(link):
        site.node.kill()
        link.close()

    assert result(site.node, "add_both", key) == 1
    site.proxy.once(before_response(site.node.kill) if applied else kill, commit_of(key))
    with pytest.raises(OSError, match=r"closed|reset"):
        call(site.node, "add_both", key, Idempotency_Key=key)
    site.node.start()
    site.node.wait_ready()
    assert result(site.node, "both", key) == [1 + applied] * 2
    assert result(site.node, "add_both", key, Idempotency_Key=key) == 2
    assert result(site.node, "both", key) == [2, 2]


def test_commits_lost_in_a_failover_are_reported_and_their_ids_not_reused(package, tmp_path):
    with PostgresServer() as primary, Cluster(package, tmp_path, has_local_data=True) as cluster:
        url = primary.create_database()
        writer, other = (cluster.add(environment={VARIABLE: url}) for _ in range(2))
        for node in (writer, other):
            node.start()
            node.wait_ready()
        result(writer, "draw", "kept")
        with PostgresServer(primary) as standby:
            standby.stop()
            lost_ids = [result(writer, "draw", "lost") for _ in range(3)]
            assert "warnings" not in writer.status()
            primary.kill()
            (standby.data / "standby.signal").unlink()
            standby.port = primary.port
            standby.start()
            (warning,) = wait_until(lambda: writer.status().get("warnings"), "the loss is known")
            assert "has lost acknowledged commits" in warning
            assert f"error: {warning}" in writer.log
            assert result(other, "count", "lost") == 0
            assert result(other, "draw", "new") > max(lost_ids)
