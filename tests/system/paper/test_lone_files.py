"""A program means the same with and without a `soma.toml`."""

import json

import pytest

MANIFESTS = {
    "none": None,
    "empty": "",
    "verify only": "[verify]\ndeadlock_free = true\n",
    "edition": '[package]\nedition = "2028"\n',
}


@pytest.fixture(params=MANIFESTS.values(), ids=MANIFESTS)
def soma(request, soma_on):
    return lambda source, *words: soma_on(source, *words, manifest=request.param)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("round(2.567, 2)", 2.57),
        ("let share = 7  share = share / 2  share", 3.5),
        ("sales.append(19.99)  sales.values", [19.99]),
        ('debts.set("__bob", 10)  debts.keys', ["__bob"]),
        ('len("{{a}}")', 3),
        ('split("a,b,c", ",", 2)', ["a", "b,c"]),
        ('to_int("ff", 16)', 255),
    ],
)
def test_results(soma, body, expected):
    source = f"""cell Till {{
        memory {{ sales: List<Float> [persistent]  debts: Map<String, Int> [persistent] }}
        on result() {{ {body} }}
    }}"""
    assert json.loads(soma(source, "run", "result").check().out) == expected


def test_require_demands_both_sides_of_a_conjunction(soma):
    source = """cell Shop {
        on ship(blocked: Bool, paid: Bool) { require !blocked && paid else 409 "not paid"  "sent" }
    }"""
    assert "sent" in soma(source, "run", "ship", "false", "true").check().out
    assert "not paid" in soma(source, "run", "ship", "false", "false").err


def test_the_handlers_of_an_imported_cell_are_not_served(soma, tmp_path):
    (tmp_path / "vault.cell").write_text(
        'cell Vault { face { signal secret() }  on secret() { "tulip" } }'
    )
    source = """use vault
        cell Site {
            face { signal matches(guess: String) }
            on matches(guess: String) { Vault.secret() == guess }
        }"""
    paths = json.loads(soma(source, "openapi").check().out)["paths"]
    assert any("matches" in path for path in paths)
    assert not any("secret" in path for path in paths)


def test_a_renamed_slot_does_not_start_empty(soma):
    source = """cell Bank {
        memory { accounts: Map<String, Int> [persistent] }
        on open(name: String) { accounts.set(name, 100)  accounts.len }
    }"""
    soma(source, "run", "open", "ann").check()
    done = soma(source.replace("accounts", "balances"), "run", "open", "bob")
    assert done.code != 0
    assert "accounts" in done.err
