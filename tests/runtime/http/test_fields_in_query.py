"""A field of a record is read from the body or from the query, and never silently dropped."""

import pytest

from tests.runtime.auth.served_programs import Served

API = """cell type Options { dry_run: Bool = false, why: String = "" }
cell Api {
    on purge(id: String, options: Options) [POST "/purge/{id}"] { options.dry_run }
    on maybe(options: Options?) [POST "/maybe"] { options?.dry_run }
    on whole(req: Request, options: Options [body]) [POST "/whole"] { options.dry_run }
    on both(dry_run: Bool [query], options: Options) [POST "/both"] { dry_run }
    on two(a: Int, b: Int) [POST "/two/{a}"] { a + b }
}"""
BODY = '{"why": "old"}'


@pytest.fixture(scope="module")
def api():
    return Served(API)


@pytest.mark.parametrize(
    ("path", "body"),
    [("/purge/a", BODY), ("/purge/a", "why=old"), ("/whole", BODY), ("/maybe", "")],
)
def test_a_field_that_would_be_ignored_is_rejected(api, path, body):
    kind = {"Content-Type": "application/x-www-form-urlencoded"}
    response = api.ask("POST", f"{path}?dry_run=true", body, kind if body else {})
    assert response.status == 422
    assert [field["path"] for field in response.json["fields"]] == [["dry_run"]]


@pytest.mark.parametrize(
    ("target", "body", "result"),
    [
        ("/purge/a?dry_run=true", "", True),
        ("/both?dry_run=true", BODY, True),
        ("/purge/a?utm=1", BODY, False),
    ],
)
def test_other_queries_are_accepted(api, target, body, result):
    assert api.ask("POST", target, body).json == {"result": result}


def test_an_argument_in_the_path_and_in_the_body_is_named(api):
    error = api.ask("POST", "/two/9", '{"a": 1, "b": 2}').json["error"]
    assert error == "a: expected only the value in the URL, got a second value"
