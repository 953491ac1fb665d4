"""What an earlier version of a program has stored is encrypted and purged too."""

import pytest

from tests.support.waiting import wait_until
from tests.system.secrets.markers import Service, marked, markers_in

pytestmark = pytest.mark.slow

CARDS = """cell type Card { number: String }
cell Vault {
    memory {
        cards: Map<String, Card> [versioned, indexed(number) PROPERTY]
        seen: List<String> [public PROPERTY]
        names: Map<String, String>
    }
    STRONG
    on put(id: String, number: String) [POST "/put", public] {
        cards.set(id, { number })
        seen.append(number)
        return { number }
    }
    on all() [GET "/all", public] { { cards: cards.values, seen: len(seen) } }
}
cell Notes {
    memory { notes: Map<String, String> [public PROPERTY] }
    EVENTUAL
    on note(note: String) [POST "/note", public] { notes.set("a", note) }
}
"""
PLAIN, ENCRYPTED = CARDS.replace("PROPERTY", ""), CARDS.replace("PROPERTY", ", encrypted")
KEY = {"Idempotency-Key": "k"}


def put(node, name, headers=None):
    response = node.request("POST", "/put", {"id": "a", "number": marked(name)}, headers)
    assert response.body == {"number": marked(name)}
    return response


def test_rows_from_before_encrypted_are_encrypted(service):
    with service.running(PLAIN) as node:
        put(node, "version", KEY)
        for name in "edit", "row":
            code = f'cards.set("a", {{ number: "{marked(name)}" }})'
            service.soma("eval", "NODE", "--write", f'{code}  names.set("a", "{marked("open")}")')
        node.call("note", note=marked("note"))
        assert markers_in(service.stored()) == {"version", "edit", "row", "note", "open"}
    with service.running(ENCRYPTED) as node:
        wait_until(lambda: markers_in(service.stored()) == {"open"}, "only open values are left")
        assert markers_in(service.backup()) == {"open"}
    with service.running(ENCRYPTED) as node:
        assert put(node, "version", KEY).headers["Idempotent-Replayed"]
        assert node.get("/all") == {"cards": [{"number": marked("row")}], "seen": 1}


def test_an_encrypted_response_is_replayed_after_a_move(tmp_path, request):
    (tmp_path / "new").mkdir()
    with (old := Service("one node", tmp_path, request)).running(ENCRYPTED) as node:
        put(node, "row", KEY)
        old.backup()
        new = Service("postgres", tmp_path / "new", request)
        new.key_file.write_bytes((node.directory / "data" / "soma.key").read_bytes())
        key = "--key-file", str(new.key_file)
        old.soma("restore", str(tmp_path / "backup.json"), "--database", new.url, *key)
    with new.running(ENCRYPTED) as node:
        assert put(node, "row", KEY).headers["Idempotent-Replayed"]


BEFORE = """cell Shop {
    memory {
        notes: Map<String, String> [versioned]
        codes: Map<String, String> [ttl(1s)]
    }
    STRONG
    state order { initial: new  new -> paid }
    on pay(id: String) [POST "/pay", public] { transition(id, "paid") }
    on code(code: String) [POST "/code", public] { codes.set(code, code) }
    on codes_left() [GET "/codes", public] { { left: codes.len } }
}
cell Old {
    memory { rows: Map<String, String> }
    STRONG
    on count() [GET "/count", public] { rows.len }
}
"""
AFTER = """cell Shop {
    memory {
        notes: Map<String, String>
        codes: Map<String, String> [ttl(1s)]
    }
    STRONG
    on code(code: String) [POST "/code", public] { codes.set(code, code) }
    on codes_left() [GET "/codes", public] { { left: codes.len } }
}
"""


def test_a_purge_erases_the_records_of_an_earlier_version_and_expired_rows(service):
    with service.running(BEFORE) as node:
        node.call("pay", id=marked("history"))
        for code in (
            f'notes.set("a", "{marked("version")}")',
            f'notes.set("a", "{marked("open")}")',
            f'rows.set("a", "{marked("edit")}")',
            'rows.delete("a")',
        ):
            service.soma("eval", "NODE", "--write", code)
        service.soma("eval", "NODE", "--write", "--cell", "Shop", f'forget("{marked("history")}")')
    with service.running(AFTER) as node:
        node.call("code", code=marked("expired"))
        left = {"version", "edit", "expired", "open"}
        # On PostgreSQL, `forget` deletes a history at once.
        assert markers_in(service.stored()) == (left if service.url else left | {"history"})
        wait_until(lambda: node.get("/codes") == {"left": 0}, "the code has expired")
        service.soma("purge", "NODE")
        assert markers_in(service.stored()) == markers_in(service.backup()) == {"open"}


@pytest.mark.soak
def test_a_purge_waits_for_the_keys_of_expired_eventual_rows(tmp_path, request):
    service = Service("cluster", tmp_path, request)
    with service.running(AFTER.replace("STRONG", "EVENTUAL"), count=2) as node:
        node.call("code", code=marked("expired"))
        assert markers_in(service.stored()) == {"expired"}
        wait_until(lambda: node.get("/codes") == {"left": 0}, "the code has expired")
        service.soma("purge", "NODE")
        assert not markers_in(service.stored())
