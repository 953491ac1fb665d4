"""`unique(…)` in the checker, on existing data and on rows that are not Maps."""

import pytest


def users(properties, more=""):
    return f"""cell A {{
        memory {{ users: Map<String, Map> [{properties}] }}
        on put(id: String, email: String) {{ users.set(id, {{ email: email }})  users.len }}
        {more}
    }}"""


@pytest.mark.slow
def test_stored_duplicates_stay_readable_and_writable(soma_on):
    for key in "ab":
        soma_on(users("persistent"), "run", "put", key, "same")
    source = users("persistent, unique(email)")
    warning = "warning: unique(email) of 'users' does not hold for 2 stored rows: users 'a', 'b'"
    assert soma_on(source, "run", "put", "a", "same") == (0, "2\n", f"{warning}\n")
    assert soma_on(source, "run", "put", "c", "same").code == 1


def test_the_records_of_a_log_are_unique(soma_on):
    source = """cell A {
        memory { users: List<Map> [unique(email)] }
        on run() { for i in [1, 2] { users.append({ email: "e" }) } }
    }"""
    assert "unique(email) of slot 'users' violated" in soma_on(source, "run").output


def test_weak_consistency_is_rejected(soma_on):
    source = users("persistent, unique(email)", "scale { replicas: 3, consistency: eventual }")
    done = soma_on(source, "check")
    assert done.code == 1
    assert "cannot be enforced" in done.output
