"""What clients get besides a handler's value: headers, ranges, redirects and error texts."""

import json
from urllib.parse import quote

import pytest
import trio

from somac.check.passes import check
from somac.load import load_text
from somac.manifest import AuthSection, Manifest
from somac.resolve.web.request_uses import reads_request_url
from somart.core.http.messages.message import Request
from somart.core.http.messages.trusted_proxies import TrustedProxies
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import sent_by, socket_of

SITE = """
cell type Label { name: String [max_length(5)] }
cell type Account { hash: String }
cell type Page { label: Label }
cell Site [header("X-Frame-Options", "DENY"), header("X-Api", "1")] {
    memory {
        labels: Map<Int, Label> [persistent, unique(name), capacity(2)]
        accounts: Map<String, Account> [persistent]
    }
    rule "no tea" [enforced] for label in labels { label.name != "tea" }
    on add(id: Int, name: String) [PUT "/labels/{id}/{name}"] {
        require id > 0 else "the id must be positive"
        labels.set(id, { name })
    }
    on page() -> Page [GET "/page"] { { label: { name: "a" } } }
    on own(at: DateTime) [GET "/own"] {
        response(200, 1, "x-api", "2", "Last-Modified", at, "Expires", 0, "X-At", at)
    }
    on plain() -> Bytes [GET "/plain"] { bytes("0123456789") }
    on tagged(tag: String) [GET "/tagged"] { response(200, bytes("0123456789"), "ETag", tag) }
    on posted() -> Bytes [POST "/plain"] { bytes("0123456789") }
    on go(next: String) [GET "/go"] { redirect(next, "/home") }
    on search(q: String) [GET "/search"] { redirect("/find?q={q}") }
    on url(req: Request) -> String [GET "/url"] { req.url }
    on ws(message: String) { require message == "" else 400 "not empty" }
}
cell Other [header("X-Frame-Options", "DENY")] {
    on other() [GET "/other", user] { 1 }
}
"""


@pytest.fixture(scope="module")
def site():
    return Served(SITE)


def codes(text):
    program = load_text(text, "app.cell").program
    return [diagnostic.code for diagnostic in check(program, Manifest())]


@pytest.mark.parametrize(
    ("target", "status", "api"),
    [("/page", 200, "1"), ("/own", 422, "1"), ("/other", 401, None), ("/nothing", 404, None)],
)
def test_a_cell_adds_its_headers_to_errors_too(site, target, status, api):
    response = site.ask("GET", target)
    assert (response.status, response.headers.get("x-api")) == (status, api)
    assert response.headers["x-frame-options"] == "DENY"


@pytest.mark.parametrize("header", ['"A"', '"Content-Length", "1"', '"A B", "1"', '"A", "1\\n"'])
def test_an_invalid_cell_header_is_an_error(header):
    assert "E400" in codes(f'cell A [header({header})] {{ on f() [GET "/"] {{ 1 }} }}')


def test_a_handlers_header_wins_and_standard_headers_have_http_dates(site):
    headers = site.ask("GET", "/own?at=2028-02-29T13:00:00.5%2B01:00").headers
    assert headers["last-modified"] == "Tue, 29 Feb 2028 12:00:00 GMT"
    assert (headers["x-api"], headers["expires"]) == ("2", "0")
    assert headers["x-at"] == "2028-02-29T12:00:00.500Z"


@pytest.mark.parametrize(
    ("target", "headers", "status", "body"),
    [
        ("/plain", {"Range": "bytes=2-4"}, 206, "234"),
        ("/plain", {"Range": "bytes=10-"}, 416, ""),
        ("/plain", {"Range": "bytes=2-4", "If-Range": '"old"'}, 200, "0123456789"),
        ('/tagged?tag="a"', {"Range": "bytes=-1", "If-Range": '"a"'}, 206, "9"),
        ('/tagged?tag="a"', {"If-None-Match": '"b", W/"a"'}, 304, ""),
        ('/tagged?tag=W/"a"', {"If-None-Match": '"a"'}, 304, ""),
        ('/tagged?tag=W/"a"', {"Range": "bytes=-1", "If-Range": 'W/"a"'}, 200, "0123456789"),
    ],
)
def test_bytes_honour_ranges_and_conditions(site, target, headers, status, body):
    response = site.ask("GET", target, headers=headers)
    assert (response.status, response.body) == (status, body)


def test_bytes_get_an_etag_but_the_result_of_a_post_is_always_whole(site):
    headers = {"If-None-Match": site.ask("GET", "/plain").headers["etag"]}
    assert site.ask("GET", "/plain", headers=headers).status == 304
    assert site.ask("POST", "/plain", headers=headers).body == "0123456789"


def test_a_redirect_has_an_encoded_address_and_no_body(site):
    response = site.ask("GET", "/search?q=" + quote("ü 5% %41\r\nA: b"))
    assert response.headers["location"] == "/find?q=%C3%BC%205%25%20%41%0D%0AA:%20b"
    assert (response.status, response.body) == (302, "")


@pytest.mark.parametrize(
    "address", ["//evil.test", "/\\evil.test", "/\t/evil.test", "https://evil.test", " //e", ""]
)
def test_a_redirect_with_a_fallback_stays_on_the_site(site, address):
    assert site.ask("GET", f"/go?next={quote(address)}").headers["location"] == "/home"
    assert site.ask("GET", "/go?next=/a//b").headers["location"] == "/a//b"


@pytest.mark.parametrize(
    ("body", "is_reported"),
    [
        ("redirect(next)", True),
        ('let to = req.query["next"] ?? "/"\nredirect(to)', True),
        ('redirect("/{next}")', True),
        ('redirect("https://example.test" + next)', True),
        ('redirect(if starts_with(next, "/") { trim(next) } else { "/" })', True),
        ("leave(next)", True),
        ('redirect(req.query.url ?? "/")', True),
        ("for to in [next] { return redirect(to) }", True),
        ("match next { to -> redirect(to) }", True),
        ('redirect(req.query.link?.to ?? "/")', True),
        ('response(303, "", "X-Api", "1", "location", next)', True),
        ('response(302, "", "Location", "/notes/{next}", "X-Next", next)', False),
        ('response(201, "", "Location", next)', False),
        ("redirect(req.url)", False),
        ('leave("/")', False),
        ('redirect(next, "/")', False),
        ('redirect("/notes/{next}")', False),
        ('redirect("/notes/" + next + next)', False),
        ('redirect("/{id}")', False),
        ('redirect(links[next] ?? "/")', False),
    ],
)
def test_check_reports_a_redirect_to_an_address_from_the_request(body, is_reported):
    leave = "on leave(to: String) { redirect(to) }" if "leave" in body else ""
    text = f"""cell A {{
        memory {{ links: Map<String, String> [persistent] }}
        on f(req: Request, next: String, id: Int) [GET "/"] {{ {body} }}
        {leave}
    }}"""
    assert ("A496" in codes(text)) == is_reported


def test_a_request_knows_its_url_and_believes_only_a_trusted_proxy(site):
    assert site.ask("GET", "/url?a=1", headers={"Host": "a.test:81"}).json == {
        "result": "http://a.test:81/url?a=1"
    }
    forwarded = {b"x-forwarded-host": b"forged, b.test", b"x-forwarded-proto": b"https"}
    request = Request("GET", "/x", {b"host": b"a.test/@b", **forwarded})
    proxies = TrustedProxies(["10.0.0.0/8"])
    assert proxies.url(sent_by(request, sender="10.0.0.1"), "/x") == "https://b.test/x"
    assert proxies.url(sent_by(request, sender="192.0.2.1"), "/x") == "http://localhost/x"


REJECTIONS = {
    "/labels/0/b": "the id must be positive",
    "/labels/2/a": "this name is already in use",
    "/labels/2/tea": 'the request violates the rule "no tea"',
    "/labels/2/too-long": "name: expected String of at most 5 characters",
}
PASSES_ON = "cell E { on failed(e: Map) [error_handler] { { error: e.message } } }"


@pytest.mark.parametrize("error_handler", ["", PASSES_ON])
def test_rejections_name_no_slot_or_construct(error_handler):
    served = Served(SITE + error_handler)
    assert served.ask("PUT", "/labels/1/a").status == 200
    assert {target: served.ask("PUT", target).json["error"] for target in REJECTIONS} == REJECTIONS
    assert served.ask("PUT", "/labels/2/b").status == 200
    full = served.ask("PUT", "/labels/3/c")
    assert full.json == {"error": "the request conflicts with the current data"}


def test_a_websocket_client_gets_the_programs_reason(site):
    access = socket_of(site.site, Request("GET", "/"), "192.0.2.1", False)
    assert trio.run(access.handle_message, "x") == '{"error": "not empty"}'


@pytest.mark.parametrize(
    ("body", "is_reported"),
    [
        ('{ taken: contains(e.message, "unique(name)") }', True),
        ("let text = lowercase(e.message)\n{ taken: is_taken(text) }", True),
        ("{ taken: is_taken(e.detail), text: e.message }", False),
        ('{ taken: contains(e.message, "already in use") }', False),
    ],
)
def test_only_detail_has_the_runtimes_wording(body, is_reported):
    text = f"""{SITE} cell E {{
        on failed(e: Map) [error_handler] {{ {body} }}
        on is_taken(text: String) -> Bool {{ contains(text, "unique(name)") }}
    }}"""
    served = Served(text)
    served.ask("PUT", "/labels/1/a")
    assert served.ask("PUT", "/labels/2/a").json["taken"] is not is_reported
    assert ("A497" in codes(text)) == is_reported


def test_openapi_lists_only_the_types_that_routes_use(site):
    schemas = site.ask("GET", "/openapi.json").json["components"]["schemas"]
    assert set(schemas) == {"Error", "Unfit", "Page", "Label"}
    assert "hash" not in site.ask("GET", "/docs").body


@pytest.mark.parametrize(
    ("body", "has_url"),
    [("req", True), ('"{req.url}"', True), ("url_of(req)", True), ("path_of(req)", False)],
)
def test_the_url_is_computed_only_for_a_program_that_can_see_it(body, has_url):
    served = Served(f"""cell A {{
        on f(req: Request) [GET "/"] {{ {body} }}
        on url_of(fields: Any) {{ fields.url }}
        on path_of(req: Request) {{ req.path }}
    }}""")
    assert served.spec.exposure.reads_url == has_url
    assert ("http://shop.example/" in served.ask("GET", "/").body) == has_url


def test_a_header_parameter_reads_an_http_date():
    served = Served('cell A { on f(at: DateTime [header("If-Modified-Since")]) [GET "/"] { at } }')
    headers = {"If-Modified-Since": "Tue, 29 Feb 2028 12:00:00 GMT"}
    assert served.ask("GET", "/", headers=headers).json == {"result": "2028-02-29T12:00:00.000Z"}
    assert served.ask("GET", "/", headers={"If-Modified-Since": "soon"}).status == 422


def test_a_python_handler_can_see_the_url():
    text = 'cell A { on f(req: Request) -> String [GET "/", python("json:dumps"), pure] }'
    assert reads_request_url(load_text(text, "app.cell").program)


def test_a_redirect_has_its_status_also_in_the_description():
    served = Served('cell A { on f() [GET "/"] { redirect("https://a.test/", 301) } }')
    assert served.ask("GET", "/").status == 301
    described = json.loads(served.ask("GET", "/openapi.json").body)["paths"]["/"]["get"]
    assert described["responses"].keys() & {"301", "302"} == {"301"}


def test_the_manifest_names_the_session_cookie():
    text = """cell A {
        on login() [POST "/login"] { sign_in("ann") }
        on me() [GET "/me", user] { 1 }
    }"""
    served = Served(text, Manifest(auth=AuthSection(session_cookie="AUTH")))
    cookie = served.ask("POST", "/login").headers["set-cookie"].partition(";")[0]
    assert cookie.startswith("AUTH=")
    assert served.ask("GET", "/me", headers={"Cookie": cookie}).status == 200


def test_the_dashboard_shows_the_reason_of_a_rejection():
    served = Served('cell A { on f() [POST "/"] { require 1 > 2 else 401 "wrong password" } }')
    served.ask("POST", "/")
    assert [group.message for group in served.app.call_metrics.errors.values()] == [
        "wrong password"
    ]
