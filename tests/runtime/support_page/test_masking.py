"""What is masked in values, messages and paths."""

from types import SimpleNamespace

import pytest

from somart.core.base.secret_text import MASK, mask_printed, mask_text
from somart.core.http.routes.secret_paths import SecretPaths
from somart.core.values.masking import mask, secrets_in
from tests.support.work import hang_guard


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (["a1", "b2"], [MASK, MASK]),
        ([{"text": "a1", "used": False}], [{"text": MASK, "used": False}]),
        ({"spare": [["a1"]]}, {"spare": [[MASK]]}),
    ],
)
def test_a_secret_field_is_masked_at_every_depth(value, shown):
    row = {"recovery_codes": value, "tags": value}
    assert mask(row) == {"recovery_codes": shown, "tags": value}


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("pin", 1234, MASK),
        ("userPin", "1234", MASK),
        ("spin", "1234", "1234"),
        ("form", "password=abc&name=ann", f"password={MASK}&name=ann"),
        ("max_tokens", 1234, 1234),
        ("headers", {"Cookie": "a=1", "Accept": "*/*"}, {"Cookie": MASK, "Accept": "*/*"}),
        ("link", "https://h/reset?token=abc&a=1", f"https://h/reset?token={MASK}&a=1"),
        ("source", "postgresql://ann:abc@h/db", f"postgresql://ann:{MASK}@h/db"),
        ("json", '{"password": "abc"}', f'{{"password": "{MASK}"}}'),
    ],
)
def test_a_value_is_masked_by_its_name_or_its_form(name, value, shown):
    assert mask(value, name) == shown


@pytest.mark.parametrize(
    "message",
    [
        r'no x in {"name": "ann", "password": "a\"bc", "n": 1}',
        'no x on Map({"name": String("ann"), "token": String("abc")})',
        'no x on Map({"name": String("ann"), "tokens": List([String("abc"), String("abc")])})',
        'no x in Login { name: "ann", recovery_codes: ["abc", "abc"] }',
        'hashes.set("ann", hash_password("abc"))',
        'cut off in {"name": "ann", "secret": "abc…',
        "ann has $2b$12$abcabcabcabcabcabcabc",
    ],
)
def test_a_message_loses_the_secrets_that_it_quotes(message):
    shown = mask_text(message)
    assert "ann" in shown
    assert "bc" not in shown


@pytest.mark.parametrize("part", ["a", 'a: "', 'a: ["', "://a:", "$2b$"])
def test_masking_a_long_message_does_not_backtrack(part):
    with hang_guard(20):
        assert mask_text(f'"@${part * 200_000}')


def route(path):
    return SimpleNamespace(route=SimpleNamespace(path=path))


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        ("/links/abc", "/links/…"),
        ("/links/abc/", "/links/…/"),
        ("/links/new", "/links/new"),
        ("/users/7/keys/abc.json", "/users/7/keys/…"),
        ("/users/7", "/users/7"),
        ("/vault/a/b", "/vault/…"),
        ("/login/ann/abc", "/login/ann/…"),
    ],
)
def test_path_parameters_with_a_secret_name_are_hidden(path, shown):
    paths = "/links/{token} /links/new /users/{id}/keys/{api_key}.json /vault/{...secret}"
    by_name = SimpleNamespace(route=None, name="login", params=("user", "password"))
    assert SecretPaths([*map(route, paths.split()), by_name]).shown(path) == shown


@pytest.mark.parametrize(
    "printed",
    [
        "ann: password=abc",
        "password: abc, name: ann",
        r'{"user": "ann", "cookies": {"id": "abc"}, "body": "{\"password\": \"abc\"}"}',
    ],
)
def test_a_printed_value_is_masked_by_the_name_before_it(printed):
    assert "ann" in mask_printed(printed)
    assert "abc" not in mask_printed(printed)


def test_a_printed_link_stays_usable():
    link = "Mail to ann: http://localhost:8080/reset?token=abc"
    assert mask_printed(link) == link


def test_the_secrets_of_a_failed_call_include_pins_and_what_may_be_encrypted():
    variables = [("form", {"pin": 4711, "count": 4712}), ("card", "4242-4242")]
    assert secrets_in(variables) == ["4711"]
    assert secrets_in(variables, are_secret=True) == ["4242-4242", "4711"]
