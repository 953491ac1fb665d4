"""`soma eval`, `soma export`, the slot browser and `soma purge` on a program that has changed."""

import json
import re
from contextlib import ExitStack, contextmanager

import pytest

from tests.backends.cluster.people_program import ERASED, KEPT
from tests.support.commands import call_soma
from tests.support.nodes import ServedNode
from tests.support.postgres import database_name
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

OLD = """
cell type Role { variants { Admin, Guest } }
cell type User { bio: String, role: Role }
cell type Home { zip: Int, hash: String }
cell Users [public] {
    memory {
        users: Map<String, User> [persistent]
        homes: Map<String, Home> [persistent]
        likes: Map<String, Int> [persistent]
    }
    SCALE(users, homes)
    state account { initial: open  open -> flagged }
    on join(id: String, zip: Int) {
        users.set(id, { bio: id, role: Admin })
        homes.set(id, { zip, hash: "#{id}" })
        likes.set(id, 1)
        transition(id, "flagged")
        id
    }
}"""
NEW = """
cell type Role { variants { Owner [was Admin], Guest } }
cell type User { about: String [was bio], role: Role, lang: String = "en" }
cell type OldHome { zip: Int, hash: String }
cell type Home { code: String [was zip] }
cell People [was Users, public] {
    memory {
        members: Map<String, User> [persistent, was users]
        homes: Map<String, Home> [persistent]
        hashes: Map<String, String> [persistent]
    }
    SCALE(members, homes, hashes)
    state standing [was account] { initial: open  reported [was flagged]  open -> reported }
    migrate 1 [hold] {
        convert homes(h: OldHome) into hashes { h.hash }
        convert homes(h: OldHome) {
            require h.zip >= 0 else "no such zip code"
            { code: to_string(h.zip) }
        }
        revert homes(h: Home, hashes: String) { { zip: to_int(h.code) ?? 0, hash: hashes } }
        drop likes
    }
    on size() { members.len }
}"""
BACKENDS = [
    "standalone",
    *(pytest.param(name, marks=pytest.mark.soak) for name in ("cluster", "postgres", "shards")),
]


class Service:
    """The nodes of one backend, and the operator's commands on the last of them."""

    def __init__(self, backend, folder, urls):
        self.backend, self.folder, self._urls = backend, folder, urls
        self.program = folder / "app.cell"
        keys = folder / "keys"
        (folder / "soma.toml").write_text(f'[package]\n[auth]\nkeys = "file:{keys}"\n')
        _, text = self.soma("auth", "new", "ann", "--role", "operator", "--keys", keys)
        self._key = {"Authorization": "Bearer " + re.search(r"soma_\S+", text)[0]}

    def soma(self, *words):
        code, out, err = call_soma(*words)
        return code, (err if code else out).strip()

    @contextmanager
    def running(self, source):
        shards = r"shard: \1, " if self.backend == "shards" else ""
        scale = rf"scale {{ replicas: 3, {shards}consistency: strong }}"
        if self.backend == "standalone":
            scale = ""
        self.program.write_text(re.sub(r"SCALE\((.*)\)", scale, source))
        urls, join = " ".join(self._urls), []
        with ExitStack() as stack:
            names = "ab" if self.backend == "cluster" else "a"
            for name in names:
                node = ServedNode(self.folder, name, urls, *join, program=self.program)
                self.node = stack.enter_context(node)
                if not urls:
                    bus = node.bus
                    join = ["--join", bus]
            self.node.wait_ready()
            self._address = [self.node.address, "--database", urls] if urls else [bus]
            yield

    def operate(self, command, *words):
        return self.soma(command, self._address[0], *words, *self._address[1:])

    def evaluate(self, *words):
        code, text = self.operate("eval", "--json", *words)
        assert code == 0, text
        return json.loads(text)

    def browse(self, slot):
        status, page, _ = self.node.request("GET", f"/__soma/slots?slot={slot}", None, self._key)
        assert status == 200, page
        return dict(page["rows"])

    def snapshot(self, command, name, *words):
        return self.soma(command, *self._address[-2:], "-o", self.folder / name, *words)

    def export(self, *words):
        code, text = self.snapshot("export", "all.jsonl", *words)
        assert code == 0, text
        tables = {}
        for row in map(json.loads, (self.folder / "all.jsonl").read_text().splitlines()[1:]):
            key, value = row.get("key", row.get("id")), row.get("value", row.get("state"))
            tables.setdefault(row["table"], {})[key] = value
        (self.folder / "all.jsonl").unlink()
        return tables


@pytest.fixture(params=BACKENDS)
def service(request, tmp_path):
    urls = []
    if request.param in ("postgres", "shards"):
        urls = request.getfixturevalue("shard_urls")[: 1 if request.param == "postgres" else 3]
    return Service(request.param, tmp_path, urls)


def stored_bytes(service, request):
    files = (file for name in "ab" for file in (service.folder / name).rglob("*") if file.is_file())
    yield from (file.read_bytes() for file in files)
    if service.backend in ("postgres", "shards"):
        server = request.getfixturevalue("postgres_server")
        server.execute("checkpoint")
        query = "select pg_read_binary_file(pg_relation_filepath(oid)) from pg_class "
        query += "where relnamespace = 'soma'::regnamespace and relkind in ('r', 'i')"
        databases = 3 if service.backend == "shards" else 1
        for url in request.getfixturevalue("shard_urls")[:databases]:
            yield from (file for (file,) in server.execute(query, database_name(url)))


def test_operators_see_and_erase_rows_as_the_program_declares_them(service, request):
    with service.running(OLD):
        for name, code in ((KEPT, 4711), (ERASED, -1)):
            body, headers = {"id": name, "zip": code}, {"Idempotency-Key": str(code)}
            assert service.node.request("POST", "/join", body, headers)[0] == 200

    with service.running(NEW):
        shown = f'let k = "{KEPT}"\n[members[k], homes.get(k), hashes.get(k), get_status(k)]'
        member, *others = service.evaluate(shown)
        assert (member["about"], member["lang"]) == (KEPT, "en")
        assert "Owner" in json.dumps(member["role"])
        assert others == [{"code": "4711"}, f"#{KEPT}", "reported"]
        assert json.loads(service.browse("People.members")[KEPT]) == member
        homes = service.browse("People.homes")
        assert json.loads(homes[KEPT]) == {"code": "4711"}
        assert "no such zip code" in homes[ERASED]
        assert service.browse("People.hashes")[KEPT] == '"••••••"'

        assert "pass --program" in service.snapshot("export", "a.db")[1]
        assert ERASED in service.snapshot("export", "a.db", "--program", service.program)[1]
        erase = f'let k = "{ERASED}"\nhashes.delete(k) homes.delete(k) members.delete(k) forget(k)'
        assert service.evaluate("--write", erase) is True
        expected = {
            "People.members": {KEPT: member},
            "People.homes": {KEPT: {"code": "4711"}},
            "People.hashes": {KEPT: f"#{KEPT}"},
            "People.standing": {KEPT: "reported"},
            "People.standing.history": {KEPT: "reported"},
        }
        assert service.export("--program", service.program) == expected

    with service.running(NEW.replace(" [hold]", "")):
        wait_until(lambda: service.snapshot("export", "a.db")[0] == 0, "the migration is done")
        assert service.export() == expected
        assert service.operate("purge")[0] == 0
        assert service.snapshot("backup", "backup")[0] == 0
        contents = [*stored_bytes(service, request), (service.folder / "backup").read_bytes()]
        assert any(KEPT.encode() in content for content in contents[:-1])
        assert not any(ERASED.encode() in content for content in contents)
