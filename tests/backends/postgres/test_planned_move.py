"""A service grows by the manual's steps, and keeps its sessions and its small ids."""

import pytest

from tests.support.clusters import Cluster, build
from tests.support.commands import run_soma

pytestmark = pytest.mark.slow

PROGRAM = """
cell Shop {
    memory { orders: Map<Int, String> [persistent] }
    SCALE
    on login(name: String) [public] { sign_in(name) }
    on logout() [public] { sign_out() }
    on who(req: Request) [user] { req.user }
    on order() [public] {
        let id = next_id()
        orders.set(id, "tea")
        return { id }
    }
}
"""
STRONG = "scale { replicas: 3, consistency: strong }"


def sign_in(node):
    return node.request("POST", "/login/ann").headers["Set-Cookie"].partition(";")[0]


def statuses(node, cookies):
    return [node.request("GET", "/who", Cookie=cookie).status for cookie in cookies]


def order(node):
    return node.request("POST", "/order").body["id"]


def secret_file(folder, letter):
    path = folder / f"{letter}.secret"
    path.touch(0o600)
    path.write_text(letter * 32)
    return str(path)


def restart(node, *options):
    node.stop()
    node.start(*options)
    node.wait_ready()


def test_a_node_moves_to_postgres_and_then_gets_a_cluster_secret(tmp_path, database_url):
    backup = tmp_path / "shop.json"
    with Cluster(build(PROGRAM.replace("SCALE", ""), tmp_path / "app"), tmp_path) as cluster:
        old = cluster.grow()
        cookies = [sign_in(old), sign_in(old)]
        old.request("POST", "/logout", Cookie=cookies[0])
        assert order(old) == 1
        run_soma("backup", old.address, "-o", backup).check()
        assert order(old) == 2
        restore = ["restore", backup, "--database", database_url, "--moved-from"]
        assert "in use by another process" in run_soma(*restore, old.data).err
        assert "not a data directory" in run_soma(*restore, tmp_path).err
        old.stop()
        run_soma(*restore, old.data).check()

        new = cluster.add(options=["--database", database_url])
        new.start()
        cookies.append(sign_in(new.wait_ready()))
        assert statuses(new, cookies) == [401, 200, 200]
        assert order(new) == 3
        for letter, status in (("a", 200), ("a", 200), ("b", 401)):
            restart(new, "--cluster-secret-file", secret_file(tmp_path, letter))
            assert statuses(new, cookies) == [401, status, status]


def test_a_node_gets_a_cluster_secret_and_a_peer_and_then_moves(tmp_path, database_url):
    backup = tmp_path / "shop.json"
    secret = secret_file(tmp_path, "a")
    with Cluster(build(PROGRAM.replace("SCALE", STRONG), tmp_path / "app"), tmp_path) as cluster:
        first = cluster.grow()
        cookies = [sign_in(first)]
        restart(first, "--cluster-secret-file", secret)
        second = cluster.grow("--cluster-secret-file", secret)
        cookies.append(sign_in(second))
        assert statuses(first, cookies) == statuses(second, cookies) == [200, 200]
        run_soma("backup", second.address, "-o", backup, "--secret-file", secret).check()
        last_id = order(first)
        second.stop()
        first.kill()
        run_soma("restore", backup, "--database", database_url, "--moved-from", second.data).check()

        new = cluster.add()
        new.start("--database", database_url, "--cluster-secret-file", secret)
        assert statuses(new.wait_ready(), cookies) == [200, 200]
        assert last_id < order(new) < 2**22
