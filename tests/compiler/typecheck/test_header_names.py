"""The headers of every message are found in any case, and other Maps keep exact keys."""

import pytest

from somac.check import check
from somac.cli import run_command
from somac.manifest import Manifest
from tests.support.programs import load_program

PROGRAM = """
cell A {
    on show() [GET "/"] { response(200, "", "ETag", "v1") }
    on fetched(name: String) {
        let headers = http_request("GET", "https://feed.example/").headers
        return [headers[name], headers.get(name), headers.has(name)]
    }
    on plain(other: Map) { other.headers["ETag"] }
    on failed() { http_request("GET", "https://down.example/").headers == () }
}

test "header names" {
    stub("GET https://feed.example/", { headers: { ETag: "v1" } })
    stub("GET https://down.example/", failure("reset"))
    for name in ["etag", "ETag", "ETAG"] {
        assert fetched(name) == ["v1", "v1", true]
        assert send_request("GET", "/").headers[name] == "v1"
        assert show().headers[name] == "v1"
    }
    assert plain({ headers: { ETag: "exact" } }) == "exact"
    assert failed()
}
"""


@pytest.mark.slow
def test_headers_are_found_in_any_case(tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "app.cell").write_text(PROGRAM)
    assert run_command(["test", str(tmp_path / "app.cell")]) == 0


def test_a_name_that_a_reply_would_miss_as_a_plain_map_is_an_error():
    either = 'let reply = if other == {} { http_request("GET", "https://a.test/") } else { other }'
    program = load_program(PROGRAM.replace("other.headers", f"{either}\nreply.headers"))
    assert "A467" in {diagnostic.code for diagnostic in check(program, Manifest())}
