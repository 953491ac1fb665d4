"""`sign_out` revokes sessions on the server, not only in the browser."""

import pytest

from tests.runtime.auth.served_programs import Served

SHOP = """
cell Shop {
    on login(name: String) [public] { sign_in(name, ["customer"]) }
    on logout() [public] { sign_out() }
    on failed_logout() [public] { sign_out()  require false else 409 "no" }
    on dismiss(name: String) [public] { sign_out(name) }
    on new_password(req: Request) [user] { sign_out(req.user)  sign_in(req.user) }
    on who(req: Request) [user] { [req.user] }
}
"""


def cookie_of(answer):
    return {"Cookie": answer.headers["set-cookie"].partition(";")[0]}


def login(shop, name, **headers):
    return cookie_of(shop.ask("POST", f"/login/{name}", headers=headers))


def statuses(shop, *cookies):
    return [shop.ask("GET", "/who", headers=cookie).status for cookie in cookies]


@pytest.fixture
def shop():
    return Served(SHOP)


def test_logout_revokes_only_that_session(shop):
    phone, laptop = login(shop, "ann"), login(shop, "ann")
    assert "Max-Age=0" in shop.ask("POST", "/logout", headers=phone).headers["set-cookie"]
    assert statuses(shop, phone, laptop) == [401, 200]


def test_a_failed_or_head_logout_revokes_nothing(shop):
    ann = login(shop, "ann")
    assert shop.ask("POST", "/failed_logout", headers=ann).status == 409
    assert shop.ask("HEAD", "/logout", headers=ann).status == 405
    assert statuses(shop, ann) == [200]


def test_all_sessions_of_a_user_are_revoked_and_a_later_login_works(shop):
    phone, laptop, bob = login(shop, "ann"), login(shop, "ann"), login(shop, "bob")
    assert "set-cookie" not in shop.ask("POST", "/dismiss/ann", headers=bob).headers
    assert statuses(shop, phone, laptop, bob, login(shop, "ann")) == [401, 401, 200, 200]


def test_a_handler_can_revoke_all_other_sessions(shop):
    phone, laptop = login(shop, "ann"), login(shop, "ann")
    fresh = cookie_of(shop.ask("POST", "/new_password", headers=phone))
    assert statuses(shop, phone, laptop, fresh) == [401, 401, 200]


def test_a_replayed_login_does_not_undo_a_revocation(shop):
    key = {"Idempotency-Key": "k1"}
    login(shop, "ann", **key)
    shop.ask("POST", "/dismiss/ann")
    assert statuses(shop, login(shop, "ann", **key)) == [401]


def test_revocations_survive_a_restart_without_persistent_slots(tmp_path):
    shop = Served(SHOP, data=tmp_path)
    ann, bob = login(shop, "ann"), login(shop, "bob", **{"Idempotency-Key": "k1"})
    shop.ask("POST", "/logout", headers=ann)
    shop.app.close()
    shop = Served(SHOP, data=tmp_path)
    assert statuses(shop, ann, bob) == [401, 200]
    shop.app.close()


def test_a_user_name_must_be_a_string(capsys):
    shop = Served("cell A { on out(user: Any) { sign_out(user) } }")
    assert shop.ask("POST", "/out", '{"user": null}').status == 500
    assert "as a String" in capsys.readouterr().err


def test_programs_that_never_sign_out_store_nothing():
    assert Served('cell A { on who() [user] { "x" } }').app.sessions.table is None
