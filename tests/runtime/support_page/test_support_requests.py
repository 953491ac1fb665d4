"""The requests of the support page, on each backend."""

import shutil
from urllib.request import Request, urlopen

import pytest

from somart.core.base.secret_text import MASK
from tests.runtime.support_page.helpdesk import SOURCE, Helpdesk
from tests.support.commands import soma_output

pytestmark = pytest.mark.slow

STRONG = SOURCE.replace("    rule ", "    scale { replicas: 3, consistency: strong }\n    rule ")


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    with Helpdesk(tmp_path_factory.mktemp("desk")).running() as desk:
        desk.seed()
        yield desk


def test_rows_are_filtered_searched_and_sorted(desk):
    assert desk.keys_of("users") == [str(key) for key in range(1, 51)]
    assert desk.keys_of("users", search="oslo USER17@") == ["17"]
    filters = [["org", "is", "2"], ["seats", "at most", "5"], ["address.city", "is", "Oslo"]]
    assert desk.keys_of("users", filters=filters, sort="seats", descending=True) == ["5", "3", "1"]
    assert desk.keys_of("grants", filters=[["_value", "is", "Pro"]]) == ['[7, "c"]']
    cursor = desk.read("list", "visits")["cursor"]
    assert len(desk.keys_of("visits", cursor=cursor)) == 10


def test_foreign_keys_lead_both_ways(desk):
    row = desk.show("users", "7")
    assert row["parents"] == {"org": {"slot": "Desk.orgs", "key": "2"}}
    referring = [
        desk.keys_of(link["slot"][5:], filters=link["filters"]) for link in row["children"]
    ]
    assert referring == [["a"], ['[7, "a b"]', '[7, "c"]']]
    assert desk.show("grants", '[7, "c"]')["parents"]["_key[0]"]["key"] == "7"


def test_an_edit_parses_each_type_and_keeps_other_fields(desk):
    before, big = desk.node.get("/users/20"), 2**70 + 1
    address = {"city": "Rome", "plan": "Pro"}
    strings = {"plan": "Pro", "balance": "0.10", "renews": "2030-02-28"}
    entered = {"seats": str(big), "active": "false", "address": address, **strings}
    assert desk.save("users", "20", **entered)[0] == 200
    changed = {"seats": big, "active": False, "address": address, **strings}
    assert desk.node.get("/users/20") == before | changed
    assert desk.save("users", "20", renews=None)[0] == 200
    assert desk.node.get("/users/20")["renews"] is None


def test_an_edit_keeps_a_streamed_file(desk):
    url, content = f"http://{desk.node.address}/file", b"scan" * 200_000
    urlopen(Request(url, content, {"Content-Type": "image/png"}), timeout=30).close()
    assert desk.save("notes", "file", file=None)[0] == 422
    assert desk.save("notes", "file", text="passport")[0] == 200
    with urlopen(url, timeout=30) as response:
        assert response.read() == content


@pytest.mark.parametrize(
    ("field", "entered", "problem"),
    [
        ("email", "nobody", "e-mail address"),
        ("email", "user1@example.com", "already in use"),
        ("org", "9", "Desk.orgs has no such row"),
        ("seats", "1.5", "expected Int"),
        ("name", None, "expected String"),
        ("address", '{"city": "Rome"}', "expected Address"),
        ("address", {"city": None, "plan": "Pro"}, "city: expected String"),
        ("address", {"town": "Rome"}, "a field of Address"),
        ("name", ["x"], "expected String"),
        ("login", "plain", "masked"),
        ("other", "1", "no such field"),
    ],
)
def test_a_rejection_names_its_field(desk, field, entered, problem):
    status, rejection = desk.save("users", "21", **{field: entered})
    assert status in (409, 422)
    assert problem in rejection["fields"][field]
    assert desk.history("users", "21") == []


def test_secrets_are_neither_shown_nor_searched(desk):
    version = desk.show("cards", "ann")["version"]
    desk.node.call("set_card", number="4242-0000")
    assert desk.send("delete", "cards", key="ann", version=version)[0] == 409
    assert desk.history("cards", "ann") == [(None, "changed", [["_value", MASK, MASK]])]
    pages = [desk.show("users", "1"), desk.show("cards", "ann")]
    pages += [desk.read("list", slot) for slot in ("users", "cards")]
    for path in ("slots?slot=Desk.users", "slots?slot=Desk.cards", "entity/1"):
        pages.append(desk.node.request("GET", f"/__soma/{path}", None, desk.headers("rita"))[1])
    assert all(MASK in str(page) for page in pages)
    secrets = [("users", "login", "scrypt"), ("users", "api_token", "tok-")]
    for slot, field, secret in [*secrets, ("cards", "_value", "4242-")]:
        assert secret not in str(pages)
        assert desk.keys_of(slot, search=secret) == []
        for test in ("contains", "at least", "is not"):
            assert desk.keys_of(slot, filters=[[field, test, secret]]) == []


def test_a_read_only_operator_changes_nothing(desk):
    assert desk.send("list", "users", user=None)[0] == 401
    assert desk.send("list", "users", user="vic")[0] == 403
    assert desk.show("users", "1", user="rita")["version"] is None
    target = {"key": "1", "version": desk.show("users", "1")["version"], "user": "rita"}
    assert desk.send("save", "users", fields={"name": "x"}, **target)[0] == 403
    assert desk.send("delete", "users", **target)[0] == 403
    headers = desk.headers("rita")
    assert desk.node.request("POST", "/__soma/act", {"do": "drop", "key": "k"}, headers)[0] == 403
    assert desk.node.request("GET", "/__soma/state", None, headers)[0] == 200


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Sec-Fetch-Site": "same-site"}, 403),
        ({"Host": "desk:8080", "Origin": "http://desk:8081"}, 403),
        ({"Host": "desk", "Origin": "http://desk:8081"}, 403),
        ({"Host": "desk", "Origin": "null", "Content-Type": "application/json"}, 403),
        ({"Host": "desk", "Origin": "http://desk:8080", "Content-Type": "application/json"}, 400),
        ({"Host": "desk:8080", "Origin": "http://desk:8080"}, 400),
    ],
)
def test_only_the_own_origin_may_send_actions(desk, headers, status):
    for path in ("/__soma/rows", "/__soma/act"):
        assert desk.node.request("POST", path, {}, headers | desk.headers("olga"))[0] == status


def test_malformed_requests_are_client_errors(desk):
    assert desk.send("list", "nothing")[0] == 404
    assert desk.send("list", "users", filters=[["name", "resembles", ""]])[0] == 400
    assert desk.send("list", "visits", cursor='{"sort": "", "after": "a"}')[0] == 422
    assert desk.send("show", "users", key="seven")[0] == 422
    assert desk.send("show", "grants", key="[7]")[0] == 422


def undo_a_deletion(desk):
    before = desk.node.get("/users/9")
    target = {"key": "9", "version": desk.show("users", "9")["version"]}
    desk.read("delete", "users", confirmed=[["Desk.users", "deleted", 1]], **target)
    assert desk.keys_of("users", deleted=True, search="olga user9@") == ["9"]
    target = {"key": "9", "change": desk.show("users", "9")["history"][0]["id"], "confirmed": True}
    assert desk.send("restore", "users", user="rita", **target)[0] == 403
    fields = {"email": "user9@example.com", "name": "Other", "org": "1", "balance": "0"}
    assert desk.send("add", "users", key="8", fields=fields)[0] == 409
    assert desk.send("add", "users", key="99", fields=fields | {"seats": "0"})[0] == 409
    desk.read("add", "users", key="99", fields=fields)
    assert "already in use" in desk.send("restore", "users", **target)[1]["fields"]["email"]
    assert desk.save("users", "99", email="other@example.com")[0] == 200
    assert "scrypt" not in str(desk.read("restore", "users", **target))
    assert desk.node.get("/users/9") == before
    assert desk.keys_of("users", deleted=True) == []


def correct_and_delete_rows(desk):
    desk.seed()
    assert desk.keys_of("users", search="user7@") == ["7"]
    outdated = desk.show("users", "7")["version"]
    desk.rename(7, "Misspelt")
    status, rejection = desk.send("save", "users", key="7", version=outdated, fields={"seats": "2"})
    assert (status, "has changed" in rejection["error"]) == (409, True)
    assert "seats are positive" in desk.save("users", "7", seats="0")[1]["error"]
    assert desk.save("users", "7", email="user8@example.com")[0] == 409
    assert desk.save("users", "7", name="Correct")[0] == 200
    assert desk.history("users", "7") == [
        ("olga", "changed", [["name", "Misspelt", "Correct"]]),
        ("vic", "changed", [["name", "User 7", "Misspelt"]]),
    ]
    assert desk.save("grants", '[7, "a b"]', _value="Pro")[0] == 200
    assert desk.save("notes", "a", text="final")[0] == 200
    undo_a_deletion(desk)

    assert desk.send("delete", "orgs", key="1", version=desk.show("orgs", "1")["version"])[0] == 409
    target = {"key": "7", "version": desk.show("users", "7")["version"]}
    effects = desk.read("delete", "users", **target)["effects"]
    cascade = [["Desk.grants", "deleted", 2], ["Desk.notes", "changed", 1]]
    assert effects == [*cascade, ["Desk.users", "deleted", 1]]
    assert desk.send("delete", "users", confirmed=effects[1:], **target)[0] == 409
    assert desk.send("delete", "users", confirmed=effects, **target)[0] == 200
    assert ["login", MASK, None] in desk.history("users", "7")[0][2]
    desk.node.wait_for_log(r"audit: row deletion by olga from \S+: Desk.users 7 succeeded")


def check_history_and_purge(desk):
    assert desk.history("grants", '[7, "a b"]') == [
        ("olga", "deleted", [["_value", "Pro", None]]),
        ("olga", "changed", [["_value", "Free", "Pro"]]),
    ]
    soma_output("purge", *desk.address)
    assert desk.history("users", "7") == desk.history("grants", '[7, "a b"]') == []
    assert desk.history("notes", "a")[1] == ("olga", "changed", [["text", None, None]])
    soma_output("backup", *desk.address[-2:], "-o", desk.folder / "purged")
    backup = (desk.folder / "purged").read_text()
    assert "final" in backup
    assert not any(erased in backup for erased in ("first draft", "Misspelt", "user7@"))


@pytest.mark.parametrize("backend", ["cluster", "postgres"])
def test_edits_and_their_history_reach_every_node(backend, tmp_path, request):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    with Helpdesk(tmp_path, STRONG).running("ab", url) as desk:
        correct_and_delete_rows(desk)
        check_history_and_purge(desk)


def test_history_moves_from_a_built_package_to_postgresql(tmp_path, database_url, monkeypatch):
    desk = Helpdesk(tmp_path)
    soma_output("build", desk.program, "-o", tmp_path / "dist")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "dist"))
    with desk.running(command=["-m", "helpdesk"]):
        assert "Continue scan" in desk.node.get("/__soma/data")
        correct_and_delete_rows(desk)
        soma_output("backup", *desk.address, "-o", tmp_path / "backup")
    shutil.copy(tmp_path / "a/data/soma.key", desk.key_file)
    soma_output(
        "restore", tmp_path / "backup", "--database", database_url, "--key-file", desk.key_file
    )
    with desk.running("b", database_url):
        check_history_and_purge(desk)


def test_eval_records_its_writes_up_to_a_bound(desk):
    code = 'cards.set("bob", "5555-5555")\nfor n in range(100, 1110) { orgs.set(n, { name: "o" }) }'
    soma_output("eval", *desk.address, "--write", code)
    (change,) = desk.show("orgs", "100")["history"]
    assert (change["via"], change["fields"]) == ("soma eval", [["name", None, "o"]])
    assert [write["rows"] for write in desk.show("orgs", "1109")["bulk_writes"]] == [11]
    assert desk.history("cards", "bob")[0][:2] == (change["by"], "created")
    stored = b"".join(file.read_bytes() for file in desk.node.directory.glob("data/soma.db*"))
    assert b"Desk.orgs" in stored
    assert b"5555-5555" not in stored


def test_eventual_memory_is_written_only_by_eval(tmp_path):
    source = """cell Desk {
        memory { stock: Map<String, Int> [persistent] }
        scale { replicas: 3, consistency: eventual }
        on size() [GET "/size", public] { stock.len }
    }"""
    with Helpdesk(tmp_path, source).running() as desk:
        soma_output("eval", *desk.address, "--write", 'stock.set("ink", 1)')
        assert desk.history("stock", "ink")[0][2] == [["_value", None, "1"]]
        status, rejection = desk.send("delete", "stock", key="ink", version="")
        assert (status, "soma eval --write" in rejection["error"]) == (409, True)
