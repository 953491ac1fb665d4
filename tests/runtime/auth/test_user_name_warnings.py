"""`soma check` reports the handlers that can give a caller the name of a provider's user."""

import pytest

from somac.check import check
from somac.load import load_text
from tests.runtime.auth.token_settings import OWN, manifest_of

PASSWORD = 'on f(name: String) [POST "/f", public] { hash_password(name)  sign_in(NAME) }'
PLAIN = PASSWORD.replace("NAME", "name")
LOCAL = PASSWORD.replace("NAME", '"local:{name}"')
HELPER = 'on f(name: String) [POST "/f", public] { g(name) } on g(x: String) { issue_token(x) }'
TOKEN = "on f(token: String) -> Caller? [authenticate] { return { user: NAME } }"
RENAME = "on g(c: Caller) -> Caller [login] { return { ...c, user: to_string(c.claims.email) } }"
PREFIX = 'user_prefix = "corp:"'
CHECK = "check_password(x, ())"


def login(body):
    return (
        f'on f(x: String, a: Bool) [POST "/f", public] {{ {body} }} on _g(x: String) {{ {CHECK} }}'
    )


@pytest.mark.parametrize(
    ("handlers", "settings", "warns"),
    [
        (PLAIN, "", True),
        (PLAIN, PREFIX, False),
        (PLAIN, 'user_prefix = "corp"', True),
        (PLAIN, 'shared_with = ["f"]', False),
        (PLAIN, 'shared_with = ["g"]', True),
        (PLAIN + RENAME, PREFIX, True),
        (LOCAL, "", False),
        (LOCAL, 'user_claim = "preferred_username"', True),
        (HELPER, PREFIX, True),
        (login("if a { hash_password(x) }  sign_in(x)"), PREFIX, True),
        (login("sign_in(x)  if a { return 1 }  hash_password(x)"), PREFIX, True),
        (login("sign_in(x)  try { hash_password(x) }"), PREFIX, True),
        (login(f"if a || {CHECK} {{ sign_in(x) }}"), PREFIX, True),
        (login("sign_in(x)  hash_password(x)"), PREFIX, False),
        (login(f'require a && {CHECK} else 401 "no"  sign_in(x)'), PREFIX, False),
        (login('if a || !_g(x) { fail(401, "no") }  sign_in(x)'), PREFIX, False),
        (TOKEN.replace("NAME", "token"), PREFIX, True),
        (TOKEN.replace("NAME", '"bot:" + token'), PREFIX, False),
        ('on f(req: Request) [POST "/f", user] { let me = req.user  sign_in(me) }', "", False),
    ],
)
def test_names_that_can_meet_are_reported(handlers, settings, warns):
    provider = '[auth.login.corp]\nissuer = "https://a.example"\nclient_id = "a"'
    manifest = manifest_of(f"{OWN}{provider}\n{settings}")[0]
    program = load_text(f"cell A {{ {handlers} }}", "app.cell").program
    assert [problem.code for problem in check(program, manifest)].count("W409") == warns
