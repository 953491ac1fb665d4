"""Sharing a `local` cell loses and hides no row, state or job."""

import json
import shutil

import pytest

from somac.cli import run_command
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
TOP
cell type Account { email: String }
cell Shop {
    memory {
        orders: Map<Int, Int> [persistent]
        notes: Map<String, Int> [persistent, NOTES]
    }
    scale { replicas: 3, consistency: LEVEL }
    on note(key: String) [POST "/note", public] { notes.set(key, 1) }
    on noted() [GET "/noted", public] { notes.keys }
}
cell Accounts {
    memory {
        accounts: Map<String, Account> [persistent, UNIQUE]
        secrets: Map<String, String> [persistent, ttl(1d), encrypted]
        journal: List<String> [persistent]
        greeted: List<String> [persistent]
        gate: Map<Int, Bool> [persistent]
    }
    state life { initial: new  new -> active }
    on register(name: String, email: String) [POST "/register", public] {
        accounts.set(name, { email })
        secrets.set(name, "of {name}")
        journal.append(name)
        transition(name, "active")
        later greet(name) [tries 9999, pause 200ms..200ms]
    }
    on greet(name: String) {
        if !gate.has(1) { fail(503, "not yet") }
        greeted.append(name)
    }
    on open_gate() [POST "/open_gate", public] { gate.set(1, true) }
    on fill(prefix: String) [POST "/fill", public] {
        for n in range(0, 100) { secrets.set("{prefix}{n}", "") }
    }
    on number() [POST "/number", public] { next_id() }
    on known() [GET "/known", public] {
        return {
            emails: accounts.values |> map(account => account.email),
            active: ["n1", "n2", "n3"] |> filter(name => get_status(name, "life") == "active"),
            secrets: secrets.len,
            journal: sort(journal.list),
            greeted: sort(greeted.list)
        }
    }
}
"""


@pytest.fixture(scope="module")
def versions(tmp_path_factory):
    """Builds the versions before and after `Accounts` and `notes` are shared."""
    built = {}

    def of(level, encrypted=True, more=""):
        if (level, encrypted, more) not in built:
            source = PROGRAM.replace("LEVEL", level)
            source = source if encrypted else source.replace(", encrypted", "")
            source = source.replace("    state life", f"{more}    state life")
            source = source.replace(", UNIQUE", ", unique(email)" if level == "strong" else "")
            own = source.replace("TOP", "").replace("NOTES", "local")
            own = own.replace("cell Accounts", "cell Accounts [local]")
            top = f"scale {{ replicas: 3, consistency: {level} }}"
            shared = source.replace("TOP", top).replace(", NOTES", "")
            built[level, encrypted, more] = [
                build(text, tmp_path_factory.mktemp(level)) for text in (own, shared)
            ]
        return built[level, encrypted, more]

    return of


def post(node, handler, **arguments):
    answer = node.request("POST", f"/{handler}", arguments)
    assert answer.status == 200, answer
    return answer.body


def register(node, name=None, email=None):
    post(node, "register", name=name or node.name, email=email or f"{node.name}@example.org")


def start_all(nodes, package, merges=False):
    for node in nodes:
        node.stop()
    for node, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
        node.package = package
        node.start(*(["--join", other.bus, "--merge"] if merges else []))


def restart(nodes, package, merges=False):
    start_all(nodes, package, merges)
    for node in nodes:
        node.wait_ready()


def refusing_node(nodes, package):
    """Restart all nodes, and return the one that exits."""
    start_all(nodes, package)
    (node,) = wait_until(lambda: [node for node in nodes if not node.is_running()], "one exits")
    assert node.process.wait() == 1
    return node


def warnings_of(node, capsys):
    capsys.readouterr()
    assert run_command(["cluster", "status", node.bus]) == 0
    return "\n".join(line for line in capsys.readouterr().out.split("\n") if "warning" in line)


def of_nodes(names, **more):
    emails = [f"{name}@example.org" for name in names]
    return {"emails": emails, "active": names, "secrets": len(names), "journal": names} | more


@pytest.mark.parametrize("level", ["strong", "eventual"])
def test_rows_states_and_jobs_of_all_nodes_are_merged(level, versions, tmp_path, capsys):
    own, shared = versions(level)
    with Cluster(own, tmp_path) as cluster:
        nodes, names = cluster.of(3), ["n1", "n2", "n3"]
        for node in nodes:
            register(node)
            post(node, "note", key=node.name)
            post(node, "fill", prefix=f"{node.name}/")
        used = max(post(nodes[2], "number")["result"] for _ in range(200))
        restart(nodes, shared, merges=level == "eventual")
        post(nodes[0], "open_gate")
        expected = of_nodes(names, greeted=names, secrets=303)
        for node in nodes:
            wait_until(
                lambda node=node: node.get("/known") == expected, f"{node.name} has all rows"
            )
            wait_until(lambda node=node: node.get("/noted") == names, f"{node.name} has all notes")
            assert post(node, "number")["result"] > used
            assert ("may replace one" in warnings_of(node, capsys)) == (level == "eventual")
            assert (node.data / "set-aside-1").exists() == (level == "eventual")
        ledger = nodes[1].data / "set-aside.json"  # as if it had crashed after its last batch
        ledger.write_text(ledger.read_text().replace('"merged"', '"merging"'))
        restart(nodes, shared)
        assert nodes[1].get("/known") == expected


def test_eventual_rows_are_not_merged_unasked(versions, tmp_path):
    own, shared = versions("eventual")
    with Cluster(own, tmp_path) as cluster:
        nodes = cluster.of(2)
        for node in nodes:
            register(node, "ann")
        start_all(nodes, shared)
        for node in nodes:
            assert node.process.wait(60) == 1
            assert "could replace one. Nothing was changed" in node.log
            assert not list(node.data.glob("set-aside*"))
        restart(nodes, own)
        for node in nodes:
            assert node.get("/known")["emails"] == [f"{node.name}@example.org"]


@pytest.mark.parametrize("conflict", ["key", "unique"])
def test_conflicting_rows_wait_for_the_operator(conflict, versions, tmp_path, capsys):
    own, shared = versions("strong")
    with Cluster(own, tmp_path) as cluster:
        first, second = nodes = [*cluster.of(2)]
        register(first)
        register(second)
        register(second, *{"key": ("n1", "other@"), "unique": ("n3", "n1@example.org")}[conflict])
        held = refusing_node(nodes, shared)
        assert "conflict with the cluster's in Accounts.accounts" in held.log
        merged = 1 if held is second else 2

        ledger = held.data / "set-aside.json"
        content = json.loads(ledger.read_text())
        del content["records"][0]["conflicts"]  # as Soma 0.8.0 has written it
        ledger.write_text(json.dumps(content))
        held.start()
        assert held.process.wait(60) == 1
        assert "none was merged" in held.log

        reader = cluster.add(name="reader")
        shutil.copytree(held.data / "set-aside-1", reader.data)
        reader.package = shared
        reader.start()
        reader.wait_ready()
        assert len(reader.get("/known")["emails"]) == 3 - merged

        held.start("--join", (first if held is second else second).bus, "--merge")
        held.wait_ready()
        assert "except for 1 that conflict" in warnings_of(held, capsys)
        assert [len(node.wait_ready().get("/known")["emails"]) for node in nodes] == [2, 2]


SALES = """
TOP
cell Sales {
    memory {
        products: Map<Int, String> [persistent]
        orders: Map<Int, Int> [persistent]
        revenue: Map<String, Int> [persistent]
        buyers: Map<String, Bool> [persistent]
    }
    on init() { if products.len == 0 { stock("tea") } }
    on stock(name: String) [POST "/stock", public] { products.set(next_id(), name) }
    on order() [POST "/order", public] { orders.set(next_id(), 999) }
    on pay(name: String) [POST "/pay", public] {
        revenue.set("total", (revenue["total"] ?? 0) + 999)
        buyers.set(name, true)
    }
    on buyer_names() [GET "/buyers", public] { buyers.keys }
}
cell Base {
    memory { notes: Map<Int, Int> [persistent] }
    scale { replicas: 3, consistency: strong }
}
"""


@pytest.fixture(scope="module")
def sales(tmp_path_factory):
    own = SALES.replace("TOP", "").replace("cell Sales", "cell Sales [local]")
    shared = SALES.replace("TOP", "scale { replicas: 3, consistency: strong }")
    return [build(source, tmp_path_factory.mktemp("sales")) for source in (own, shared)]


def test_equal_rows_under_one_id_conflict(sales, tmp_path):
    own, shared = sales
    with Cluster(own, tmp_path) as cluster:
        nodes = cluster.of(2)
        for node in nodes:
            post(node, "order")
        held = refusing_node(nodes, shared)
        assert "conflict with the cluster's in Sales.orders," in held.log
        assert (held.data / "set-aside-1").exists()


def test_other_equal_rows_are_reported_but_block_nothing(sales, tmp_path, capsys):
    own, shared = sales
    with Cluster(own, tmp_path) as cluster:
        nodes = cluster.of(2)
        for node in nodes:
            post(node, "pay", name=node.name)
        restart(nodes, shared)
        (later,) = [node for node in nodes if warnings_of(node, capsys)]
        assert "except for 2 that the cluster already had" in warnings_of(later, capsys)
        assert (later.data / "set-aside-1").exists()
        assert [node.get("/buyers") for node in nodes] == [["n1", "n2"]] * 2


def test_a_member_needs_scale_or_local_even_with_one_replica(sales, tmp_path):
    source = SALES.replace("TOP", "").replace("replicas: 3", "replicas: 1")
    with Cluster(sales[0], tmp_path) as cluster:
        node = cluster.of(2)[0]
        start_all([node], build(source, tmp_path / "unshared"))
        assert node.process.wait(60) == 1
        assert "each node would have its own data of cell 'Sales'" in node.log


def test_the_two_versions_do_not_connect(versions, tmp_path):
    own, shared = versions("strong", encrypted=False)  # that alone would keep them apart
    with Cluster(own, tmp_path) as cluster:
        nodes = cluster.of(3)
        cluster.all_vote()
        for node in nodes:
            register(node)
        for node in nodes:
            node.stop()
            node.package = shared
            node.start()
            if node is nodes[0]:
                wait_until(lambda: "stop all nodes, then start" in nodes[0].log, "it is rejected")
                assert nodes[1].get("/known") == of_nodes(["n2"], greeted=[])
                assert node.stop() == 0  # although it waits for a quorum
                node.package = own
                node.start()
                assert node.process.wait(60) == 1
                assert "wait in" in node.log
                node.package = shared
                node.start()
        for node in nodes:
            node.wait_ready()
        assert nodes[2].get("/known") == of_nodes(["n1", "n2", "n3"], greeted=[])


@pytest.mark.parametrize("level", ["strong", "eventual"])
def test_the_rows_of_a_single_node_reach_a_later_member(level, versions, tmp_path):
    own, shared = versions(level)
    with Cluster(own, tmp_path) as cluster:
        register(cluster.grow())
        restart(cluster.nodes, shared)
        cluster.package = shared
        second = cluster.grow()
        wait_until(lambda: second.get("/known") == of_nodes(["n1"], greeted=[]), "it has the rows")


def test_a_change_of_the_rows_needs_its_own_deploy(versions, tmp_path):
    own, shared = versions("strong")
    source = (shared.parent / "nodes.cell").read_text()
    source = source.replace("email: String }", "email: String, age: Int }")
    changed = build(source.replace("{ email })", "{ email, age: 1 })"), tmp_path / "changed")
    with Cluster(own, tmp_path) as cluster:
        node = cluster.grow()
        register(node)
        node.stop()
        node.package = changed
        node.start()
        assert node.process.wait(60) == 1
        assert "deploy the two changes one after the other" in node.log
        node.package = own
        node.start()
        node.wait_ready()
        assert node.get("/known") == of_nodes(["n1"], greeted=[])


def test_with_a_workflow_the_log_is_encrypted_and_survives_a_crash(versions, tmp_path):
    workflow = "workflow pause(id: Int) { step resting: sleep 1d }\n"
    with Cluster(versions("strong", more=workflow)[1], tmp_path) as cluster:
        nodes = cluster.of(3)
        cluster.all_vote()
        register(nodes[0])
        for node in nodes:
            node.kill()
        stored = b"".join(file.read_bytes() for x in nodes for file in x.data.glob("soma.db*"))
        assert b"sealed2/" in stored
        assert b"of n1" not in stored
        assert "the Raft log holds" not in nodes[0].log
        for node in nodes:
            node.start()
        nodes[1].wait_ready()
        assert nodes[1].get("/known") == of_nodes(["n1"], greeted=[])
