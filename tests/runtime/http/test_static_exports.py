"""Front ends with the layouts that Next.js and SvelteKit export. Each file contains its name."""

import os

import httpx
import pytest
import trio

from somart.core.http.messages.message import Request
from somart.core.http.routes.frontend import Frontend, is_built
from somart.core.http.routes.static_files import StaticFolder

PAGES = "index.html about.html settings.html settings/profile.html"
LAYOUTS = {
    "next": f"""{PAGES} 404.html about.txt about/__next._tree.txt
        _next/static/chunks/0cz1d0mv5g_q7.js _next/static/tIp0OF9DCQpBZsK1QG2XK/_ssgManifest.js""",
    "sveltekit": f"""{PAGES} 200.html _app/version.json
        _app/immutable/nodes/1.CFTXyrON.js _app/immutable/chunks/DhLspXPQ.js""",
    "dynamic": "index.html 404.html a.html a/[id].html a/[id]/edit.html a/[...rest].html",
    "folders": "index.html 404.html about/index.html",
    "only a home page": "index.html 404.html _next/static/a.js",
    "only a fallback": "200.html",
    "optional": "index.html shop/[[...s]].html a/[...rest].html",
    "verified": "index.html 404.html google1234.html",
    "sveltekit app": "index.html 404.html _app/immutable/a.js",
    "single page": "index.html 404.html",
}


def export(root, layout):
    for name in LAYOUTS[layout].split():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)
    return Frontend(root, {}, None)


def navigation(target):
    return Request("GET", target, {b"accept": b"text/html"}, b"")


def received(response, headers=None):
    async def get():
        async with httpx.AsyncClient(transport=httpx.ASGITransport(response.application)) as client:
            return await client.get("http://app.test/", headers=headers)

    return trio.run(get)


@pytest.mark.parametrize(
    ("layout", "path", "status", "name"),
    [
        ("next", "/", 200, "index.html"),
        ("next", "/about?a=1", 200, "about.html"),
        ("next", "/settings", 200, "settings.html"),
        ("next", "/nope", 404, "404.html"),
        ("sveltekit", "/", 200, "index.html"),
        ("sveltekit", "/settings/profile", 200, "settings/profile.html"),
        ("sveltekit", "/notes/7", 200, "200.html"),
        ("dynamic", "/a/7", 200, "a/[id].html"),
        ("dynamic", "/a/7/edit", 200, "a/[id]/edit.html"),
        ("dynamic", "/a/7/8", 200, "a/[...rest].html"),
        ("dynamic", "/b/7", 404, "404.html"),
        ("folders", "/about/", 200, "about/index.html"),
        ("folders", "/nope", 404, "404.html"),
        ("only a home page", "/nope", 404, "404.html"),
        ("only a fallback", "/", 200, "200.html"),
        ("optional", "/shop", 200, "shop/[[...s]].html"),
        ("optional", "/shop/a/b", 200, "shop/[[...s]].html"),
        ("optional", "/a", 200, "index.html"),
        ("verified", "/notes/7", 200, "index.html"),
        ("sveltekit app", "/notes/7", 200, "index.html"),
        ("single page", "/notes/7", 200, "index.html"),
    ],
)
def test_each_path_gets_its_page_or_the_fallback(tmp_path, layout, path, status, name):
    response = export(tmp_path, layout).respond(navigation(path))
    page = received(response)
    assert (page.status_code, page.text, is_built(tmp_path)) == (status, name, True)
    again = received(response, {"If-None-Match": page.headers["etag"]})
    assert again.status_code == (304 if status == 200 else 404)


def test_a_final_slash_is_removed(tmp_path):
    response = export(tmp_path, "sveltekit").respond(navigation("/settings/profile/?a=%20&b"))
    assert (response.status, response.headers) == (307, (("Location", "../profile?a=%20&b"),))


@pytest.mark.parametrize("layout", ["next", "sveltekit"])
def test_only_the_bundles_are_immutable(tmp_path, layout):
    frontend = export(tmp_path, layout)
    for name in LAYOUTS[layout].split():
        caching = frontend.respond(navigation(f"/{name}")).caching
        assert ("immutable" in caching) == name.endswith(".js"), name


def test_an_etag_depends_only_on_the_content(tmp_path):
    def etags(node, content, modified):
        root = tmp_path / node
        frontend = export(root, "single page")
        (root / "index.html").write_text(content)
        os.utime(root / "index.html", (modified, modified))
        request = navigation("/")
        responses = frontend.respond(request), StaticFolder(root).respond("index.html", request)
        return {received(response).headers["etag"] for response in responses}

    assert etags("a", "old", 1) == etags("b", "old", 2)
    assert etags("c", "old", 1).isdisjoint(etags("d", "new", 1))


def test_an_app_with_further_pages_keeps_its_deep_links(tmp_path):
    frontend = export(tmp_path, "folders")
    (tmp_path / "index.html").write_text('<script src="/app.js"></script>')
    assert received(frontend.respond(navigation("/notes/7"))).status_code == 200


@pytest.mark.parametrize(("home", "status"), [("<h1>Prerendered</h1>", 404), ("", 200)])
def test_sveltekit_may_have_its_fallback_in_404_html(tmp_path, home, status):
    frontend = export(tmp_path, "sveltekit app")
    shell = '<script>import("/_app/immutable/a.js")</script>'
    (tmp_path / "index.html").write_text(home + shell)
    (tmp_path / "404.html").write_text(shell)
    response = received(frontend.respond(navigation("/notes/7")))
    assert (response.status_code, response.text) == (status, shell)
