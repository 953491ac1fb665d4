"""An Idempotency-Key belongs to the caller and to the credentials that were sent with it."""

import hashlib

import pytest

from somart.core.storage.rows import TableEntry
from tests.runtime.auth.served_programs import Served

BANK = """
cell Bank {
    memory { runs: Map<String, Int> [persistent] }
    on _count() { runs.set("n", (runs.get("n") ?? 0) + 1)  runs.get("n") }
    on login(name: String, password: String) [public] { _count()  sign_in(name) }
    on pay(cents: Int) [user] { _count() }
    on open() [public] { _count() }
    on own_check(req: Request) [public] { _count() }
}
"""
KEY = {"Idempotency-Key": "invoice-1001"}


@pytest.fixture
def bank(tmp_path):
    bank = Served(BANK, data=tmp_path)
    yield bank
    bank.app.close()


def login(bank, name, headers=None):
    answer = bank.ask("POST", f"/login/{name}", '{"password": "tea with milk"}', headers)
    return {"Cookie": answer.headers["set-cookie"].partition(";")[0]}


def run(bank, target, headers):
    return bank.ask("POST", target, headers={**KEY, **headers}).json.get("result")


def test_keys_are_scoped_to_the_user_across_sessions(bank):
    ann, bob, ann_again = login(bank, "ann"), login(bank, "bob"), login(bank, "ann")
    assert [run(bank, "/pay/5", who) for who in (ann, bob, ann_again, bob)] == [4, 5, 4, 5]


@pytest.mark.parametrize(
    ("target", "header", "form"),
    [
        ("/open", "Authorization", "Bearer {}"),
        ("/own_check", "Authorization", "Basic {}"),
        ("/own_check", "X-API-Key", "{}"),
        ("/own_check", "X-Access-Token", "{}"),
        ("/own_check", "Cookie", "sid={}"),
    ],
)
def test_credentials_that_the_handler_checks_itself_scope_the_key(bank, target, header, form):
    first, second = {header: form.format("a")}, {header: form.format("b")}
    assert [run(bank, target, sent) for sent in (first, {}, second, first)] == [1, 2, 3, 1]


def test_a_retry_may_differ_in_headers_that_are_not_credentials(bank):
    for attempt in "12":
        assert run(bank, "/own_check", {"X-Request-Id": attempt, "User-Agent": attempt}) == 1


def test_another_cookie_neither_leaks_the_response_nor_repeats_the_handler(bank):
    assert run(bank, "/own_check", {"Cookie": "t=a"}) == 1
    assert bank.ask("POST", "/own_check", headers={**KEY, "Cookie": "t=b"}).status == 422


def test_a_login_is_replayed_with_a_working_session(bank):
    login(bank, "ann", KEY)
    assert run(bank, "/pay/5", login(bank, "ann", KEY)) == 2


def test_neither_the_key_nor_a_plain_hash_of_the_request_is_stored(bank, tmp_path):
    login(bank, "ann", KEY)
    stored = b"".join(file.read_bytes() for file in tmp_path.iterdir())
    plain = hashlib.sha256(b'POST\n/login/ann\n{"password": "tea with milk"}').hexdigest()
    assert b"application/json" in stored, "the record has reached the disk"
    assert plain.encode() not in stored
    assert b"invoice-1001" not in stored


def test_records_of_version_0_1_0_are_honored(bank):
    record = [hashlib.sha256(b"POST\n/open\n").hexdigest(), 200, "a/b", [], '{"result": 9}']
    with bank.app.transaction() as transaction:
        transaction.write(bank.answers._near, "invoice-1001", TableEntry(record, 0, 2**60))
    assert run(bank, "/open", {}) == 9
    assert bank.ask("POST", "/open?other", headers=KEY).status == 422
