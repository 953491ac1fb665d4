"""Only `soma:operator`, or an API key that was made for an operator, opens the dashboard."""

import time
from pathlib import Path

import jwt
import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import parse_manifest
from somart.core.errors import SomaError
from somart.core.http.auth.api_keys import new_key
from somart.core.http.auth.sessions import SessionSigner
from somart.core.txn.sessions import Session
from tests.runtime.auth.served_programs import Served

SECRET = "s" * 32
TOML = """
[package]
name = "app"
[auth]
secret = "env:SECRET"
keys = "env:KEYS"
[auth.jwt]
secret = "env:SECRET"
"""
MANIFEST = parse_manifest(TOML, Path("soma.toml"), "app")[0]
PROGRAM = """
cell A {
    memory { notes: Map<String, String> }
    on login(role: String) [POST "/login/{role}", public] { sign_in("ann", [role]) }
    on token(role: String) [POST "/token/{role}", public] { issue_token("ann", [role]) }
    on me(req: Request) [GET "/me", user] { req.roles }
}
"""
ROWS = "/__soma/slots?slot=A.notes"
KEYS = {role: new_key("kim", [role]) for role in ("operator", "soma:operator", "clerk")}


@pytest.fixture(scope="module")
def served():
    keys = ";".join(entry.line() for _, entry in KEYS.values())
    return Served(PROGRAM, MANIFEST, {"SECRET": SECRET, "KEYS": keys})


def cookie_of(served, role):
    return served.ask("POST", f"/login/{role}").headers["set-cookie"].partition(";")[0]


@pytest.mark.parametrize(
    ("role", "status"), [("soma:operator", 200), ("operator_readonly", 200), ("clerk", 403)]
)
def test_roles_that_open_all_rows(served, role, status):
    token = served.app.call("A", "token", [role])
    sent = {"Cookie": cookie_of(served, role)}, {"Authorization": f"Bearer {token}"}
    for headers in sent:
        assert served.ask("GET", ROWS, headers=headers).status == status


@pytest.mark.parametrize("handler", ["login", "token"])
def test_a_computed_role_operator_names_its_replacement(served, handler):
    with pytest.raises(SomaError, match='write "soma:operator"'):
        served.app.call("A", handler, ["operator"])


def test_the_role_operator_from_an_earlier_release_opens_nothing(served):
    name = cookie_of(served, "clerk").partition("=")[0]
    signer = SessionSigner(SECRET.encode(), served.spec.name, 60, 60)
    session = signer.token(Session("ann", ("operator",), 1, int(time.time() * 1000)))
    token = jwt.encode({"iss": "app", "sub": "ann", "exp": 2**40, "roles": ["operator"]}, SECRET)
    sent = {"Cookie": f"{name}={session}"}, {"Authorization": f"Bearer {token}"}
    for headers in sent:
        assert served.ask("GET", "/me", headers=headers).json == ["operator"]
        response = served.ask("GET", ROWS, headers=headers)
        assert (response.status, "soma:operator" in response.body) == (403, True)


@pytest.mark.parametrize(
    ("role", "status"), [("operator", 200), ("soma:operator", 200), ("clerk", 403)]
)
def test_an_api_key_keeps_the_role_operator(served, role, status):
    headers = {"X-API-Key": KEYS[role][0]}
    assert served.ask("GET", ROWS, headers=headers).status == status
    assert served.ask("GET", "/me", headers=headers).json == [role]


@pytest.mark.parametrize(
    ("body", "is_error"),
    [
        ('sign_in(x, "operator")', True),
        ('issue_token(x, if x == "a" { ["operator"] } else { [] })', True),
        ('let roles = ["a"]  roles = push(roles, "operator")  sign_in(x, roles)', True),
        ("sign_in(x, _staff())", True),
        ('sign_in(x, ["soma:operator", "operator_readonly"])', False),
        ('sign_in(x, if x == "operator" { ["crane_" + "operator"] } else { [] })', False),
        ('sign_in(x, _staff() |> filter(role => role != "operator"))', False),
        ('sign_in("operator")', False),
    ],
)
def test_a_literal_role_operator_is_a_compile_error(body, is_error):
    text = f'cell A {{ on f(x: String) [public] {{ {body} }}  on _staff() {{ ["operator"] }} }}'
    codes = [problem.code for problem in check(load_text(text, "app.cell").program, MANIFEST)]
    assert codes.count("E560") == is_error
