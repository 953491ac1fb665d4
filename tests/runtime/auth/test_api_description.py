"""Route prefixes, OAuth 2 token requests, and what OpenAPI says about groups, forms and uploads."""

from base64 import b64encode
from functools import cache
from pathlib import Path

import pytest
from openapi_spec_validator import validate

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest, parse_manifest
from somart.core.http.api_description.openapi import mounted_at
from tests.runtime.auth.served_programs import Served

FORM, MULTIPART = "application/x-www-form-urlencoded", "multipart/form-data"
LOGIN = "grant_type=password&username=ann&password=p&scope=a+b"
PROGRAM = """
const VERSION = 1
const API = "/v{VERSION}"
cell type Token {
    /// A JWT.
    access_token: String,
    token_type: String,
}
cell type Scan { title: String, pages: List<Bytes> }
/// Accounts.
cell Users [prefix: API] {
    // Private: a remark.
    /// Log <in>.
    on login(username: String, password: String) -> Token [POST "/token"] {
        { access_token: issue_token(username), token_type: "bearer" }
    }
    on client(client_id: String, client_secret: String) [POST "/client", form, tag("Apps")] {
        [client_id, client_secret]
    }
}
cell Files [prefix: "{API}/orgs/{org}", tag: "Documents"] {
    // Private: page this.
    on listed(org: Int) [GET "", user] { [org] }
    on attach(org: Int, file: Bytes) [POST "/files", role(admin)] { len(file) }
    on scan(org: Int, scan: Scan) [POST "/scans"] { len(scan.pages) }
}
cell Health { on ping() [GET "{API}/ping"] { [] } }
"""


@cache
def served():
    manifest, _ = parse_manifest('[auth.jwt]\nsecret = "env:S"', Path("soma.toml"), "app")
    return Served(PROGRAM, manifest, {"S": "0123456789abcdef" * 4})


def basic(text):
    return {"Authorization": f"Basic {b64encode(text).decode()}"}


@pytest.mark.slow
def test_a_password_grant_opens_the_routes_under_a_prefix():
    ask = served().ask
    response = ask("POST", "/v1/token", LOGIN, basic(b"app:"))
    assert response.headers["cache-control"] == "no-store"
    bearer = {"Authorization": f"Bearer {response.json['access_token']}"}
    assert ask("GET", "/v1/orgs/7", headers=bearer).json == [7]
    assert ask("GET", "/v1/ping").status == 200
    assert ask("POST", "/token", LOGIN).status == 404
    other = ask("POST", "/v1/token", "grant_type=refresh_token&refresh_token=x")
    assert (other.status, other.json) == (400, {"error": "unsupported_grant_type"})


def test_client_credentials_come_from_the_form_or_a_basic_header():
    ask = served().ask
    assert ask("POST", "/v1/client", LOGIN, basic(b"my+app:a%26:b")).json == ["my app", "a&:b"]
    assert ask("POST", "/v1/client", f"{LOGIN}&client_id=a&client_secret=b").json == ["a", "b"]
    assert ask("POST", "/v1/client", LOGIN, basic(b"\xff")).json == {"error": "invalid_client"}


@pytest.mark.parametrize(
    ("option", "path", "message"),
    [
        ('prefix: "/a/"', "/x", "invalid prefix"),
        ("prefix: MISSING", "/x", "invalid prefix"),
        ('prefx: "/a"', "/x", "unknown option"),
        ('prefix: "/a"', "x", "must begin with"),
        ('prefix: "/{org}"', "/x", "'org' is not a parameter"),
        ("", "{ITEMS}/x", "cannot be part of a path"),
    ],
)
def test_invalid_prefixes_are_rejected(option, path, message):
    source = f'const ITEMS = [1]\ncell A [{option}] {{ on f() [GET "{path}"] {{ 1 }} }}'
    loaded = load_text(source)
    (error,) = loaded.diagnostics or check(loaded.program, Manifest())
    assert message in error.message


def test_openapi_has_tags_forms_uploads_and_the_password_flow():
    document = served().ask("GET", "/openapi.json").json
    validate(document)
    assert document["tags"][0] == {"name": "Users", "description": "Accounts."}
    assert [tag["name"] for tag in document["tags"]] == ["Users", "Apps", "Documents", "Health"]
    scheme = mounted_at(document, "/shop")["components"]["securitySchemes"]["password"]
    assert scheme["flows"]["password"]["tokenUrl"] == "/shop/v1/token"
    assert {"password": []} in document["paths"]["/v1/orgs/{org}"]["get"]["security"]

    def fields(path, media):
        content = document["paths"][f"/v1{path}"]["post"]["requestBody"]["content"]
        return content[media]["schema"]["properties"]

    assert {"username", "grant_type", "client_secret"} < fields("/token", FORM).keys()
    assert list(fields("/client", FORM)) == ["client_id", "client_secret"]
    assert fields("/orgs/{org}/files", MULTIPART)["file"]["format"] == "binary"
    assert fields("/orgs/{org}/scans", MULTIPART)["pages"]["items"]["format"] == "binary"


def test_only_doc_comments_are_published():
    page = served().ask("GET", "/docs").body
    for shown in ("Accounts.", "A JWT.", "<mark>role admin</mark>", 'type="file" multiple'):
        assert shown in page
    assert "Log &lt;in&gt;" in page
    assert "Private" not in page
