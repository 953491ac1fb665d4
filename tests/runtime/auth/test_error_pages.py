"""An error value never becomes a page with a successful status."""

import pytest

from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell Pages {
    memory { visits: Map<Int, Int> [persistent] }
    on _load() { read_file("missing.html") }
    on page() [POST "/"] {
        visits.set(1, 1)
        let content = _load()
        RESULT
    }
    on count() [GET "/"] { visits.len }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "status"),
    [
        ("html(content)", 500),
        ('html("<main>{content}</main>")', 500),
        ('markup("<main>{content}</main>")', 500),
        ("response(200, content)", 500),
        ('response(200, read_csv("missing.csv"), "Content-Type", "text/csv")', 500),
        ("response(200, bytes(to_string(content)))", 500),
        ("send_file(content)", 500),
        ('send_file({ name: "a", content_type: "text/html", content: content })', 500),
        ('html(http_request("GET", "no-scheme"))', 500),
        ('html(try { load_template("missing.html") })', 500),
        ("html(404, content)", 404),
        ('markup("<p>{content.error}</p>")', 200),
        ('response(200, { error: "data" })', 200),
    ],
)
def test_an_unhandled_error_fails_the_call(result, status):
    ask = Served(PROGRAM.replace("RESULT", result)).ask
    assert ask("POST", "/").status == status
    assert ask("GET", "/").json == {"result": 0 if status >= 400 else 1}
