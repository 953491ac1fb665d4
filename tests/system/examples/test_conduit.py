"""The Conduit example: its checks, and its API as a built package under ASGI."""

import httpx
import pytest
import trio

from somac.cli import run_command
from tests.support.paths import ROOT
from tests.support.programs import build_package, imported_package

FOLDER = ROOT / "examples" / "conduit"
MAIN = str(FOLDER / "main.cell")


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.delenv("CONDUIT_SECRET", raising=False)


@pytest.mark.slow
def test_conduit_is_formatted_and_passes_its_checks(capsys):
    files = sorted(FOLDER.rglob("*.cell"))
    text = "".join(path.read_text("utf-8") for path in files if path.name != "tests.cell")
    assert "on request" not in text
    assert run_command(["fmt", "--check", *map(str, files)]) == 0
    assert run_command(["check", MAIN]) == 0
    assert capsys.readouterr().err == ""
    assert run_command(["test", MAIN]) == 0


@pytest.mark.slow
def test_the_built_package_serves_the_api(tmp_path, monkeypatch):
    build_package(MAIN, "dist")
    assert "PyJWT" in (tmp_path / "dist" / "pyproject.toml").read_text("utf-8")
    monkeypatch.setenv("CONDUIT_SECRET", "s" * 32)
    monkeypatch.setenv("SOMA_DATA", str(tmp_path / "data"))
    with imported_package(tmp_path / "dist", "main") as package:
        trio.run(use_api, package.asgi)


async def use_api(application):
    transport = httpx.ASGITransport(application)
    async with (
        application.lifespan(),
        httpx.AsyncClient(transport=transport, base_url="http://here") as http,
    ):
        paths = (await http.get("/openapi.json")).json()["paths"]
        assert sum(map(len, paths.values())) == 19

        async def call(method, path, status, **body):
            response = await http.request(method, f"/api{path}", json=body or None)
            assert response.status_code == status, response.text
            return response.json() if response.content else None

        ann = {"username": "ann", "email": "ann@example.org", "password": "tea with milk"}
        token = (await call("POST", "/users", 201, user=ann))["user"]["token"]
        taken = await call("POST", "/users", 409, user=ann | {"username": "bob"})
        assert taken == {"errors": {"email": ["has already been taken"]}}
        assert await call("GET", "/user", 401) == {"errors": {"token": ["is missing"]}}
        http.headers["Authorization"] = f"Token {token}"
        for sent, bio in (({"bio": "Tea"}, "Tea"), ({}, "Tea"), ({"bio": None}, None)):
            assert (await call("PUT", "/user", 200, user=sent))["user"]["bio"] == bio
        blank = await call("POST", "/articles", 422, article={"title": "Tea", "body": "b"})
        assert blank == {"errors": {"description": ["can't be blank"]}}
        draft = {"title": "Tea", "description": "d", "body": "b"}
        slug = (await call("POST", "/articles", 201, article=draft))["article"]["slug"]
        await call("PUT", f"/articles/{slug}", 422, article={"tagList": None})
        assert (await call("GET", "/articles?author=ann", 200))["articlesCount"] == 1
        await use_pages(call, slug, draft)
        await reject_blanks(call, ann, draft)
        await call("DELETE", f"/articles/{slug}", 204)
        await call("GET", f"/articles/{slug}", 404)


async def use_pages(call, slug, draft):
    await call("POST", "/articles", 201, article=draft | {"tagList": ["b", "a", "b"]})
    await call("POST", f"/articles/{slug}/favorite", 200)
    assert await call("GET", "/tags", 200) == {"tags": ["a", "b"]}
    for query, shown, total in (
        ("offset=1", 1, 2),
        ("tag=a&author=ann", 1, 1),
        ("author=nobody", 0, 0),
        ("favorited=ann&tag=a", 0, 0),
        ("favorited=ann", 1, 1),
    ):
        page = await call("GET", f"/articles?{query}", 200)
        assert (len(page["articles"]), page["articlesCount"]) == (shown, total), query
    (preview,) = page["articles"]
    assert (preview["slug"], preview["favoritesCount"], "body" in preview) == (slug, 1, False)
    assert preview["author"] == {"username": "ann", "bio": None, "image": None, "following": False}
    edited = (await call("PUT", f"/articles/{slug}", 200, article={"body": "c"}))["article"]
    assert (edited["title"], edited["body"]) == ("Tea", "c")
    assert edited["updatedAt"] > edited["createdAt"]
    path = f"/articles/{slug}/comments"
    comment = (await call("POST", path, 201, comment={"body": "Yes"}))["comment"]
    assert await call("GET", path, 200) == {"comments": [comment]}
    for status in (204, 404):
        await call("DELETE", f"{path}/{comment['id']}", status)


async def reject_blanks(call, user, draft):
    assert await call("GET", "/articles?limit=-1", 422) == {"errors": {"limit": ["is invalid"]}}
    await call("PUT", "/user", 422, user={"password": "short"})
    for path, name, body in (("/users", "user", user), ("/articles", "article", draft)):
        for field in body:
            for blank in ("", " ", None):
                found = await call("POST", path, 422, **{name: body | {field: blank}})
                assert found == {"errors": {field: ["can't be blank"]}}
