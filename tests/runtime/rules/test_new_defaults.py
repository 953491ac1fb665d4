"""A new default that makes a rule false for stored rows is rejected, as a migration would be."""

import pytest
import trio

from somart import SomaError
from tests.runtime.rules.rule_backends import BACKENDS

pytestmark = pytest.mark.slow


def shop(fields="", rule="", properties="persistent", inner=""):
    return f"""cell type Terms {{ days: Int{inner} }}
    cell type Bill {{ paid: Int, terms: Terms{fields} }}
    cell Shop {{
        memory {{ bills: Map<Int, Bill> [{properties}] }}
        SCALE(bills)
        {rule}
        on put(id: Int, paid: Int) {{ bills.set(id, {{ paid, terms: {{ days: 30 }} }}) }}
    }}"""


WITHIN_TOTAL = 'rule "r" for b in bills { b.paid <= b.total }'


def deploy_after_two_bills(backend, old, *versions):
    async def main():
        if old:
            async with backend.deploy(old) as node:
                await node("put", 1, 0)
                await node("put", 2, 5)
        for version in versions:
            async with backend.deploy(version):
                pass

    trio.run(main)


def rejected(match):
    error = pytest.RaisesExc(SomaError, match=match)
    return pytest.RaisesGroup(error, allow_unwrapped=True, flatten_subgroups=True)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_default_must_satisfy_the_rules(backend):
    message = "default of 'Bill.total' leaves rule \"r\" violated by 1 stored row: bills '2'"
    with rejected(message):
        deploy_after_two_bills(backend, shop(), shop(", total: Int = 0", WITHIN_TOTAL))
    deploy_after_two_bills(backend, None, shop(), shop(", total: Int = 5", WITHIN_TOTAL))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (shop(", total: Int?"), shop(", total: Int = 0", WITHIN_TOTAL)),
        (shop(), shop(', code: String = ""', properties="persistent, unique(code)")),
        (shop(), shop(", parent: Int = 9", properties="persistent, references(parent -> bills)")),
        (shop(), shop(rule='rule "r" for b in bills { b.terms.fee > 0 }', inner=", fee: Int = 0")),
    ],
    ids=["a former optional", "unique", "a foreign key", "a nested record"],
)
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_every_kind_of_default_and_rule_is_checked(backend, old, new):
    with rejected("the new default of"):
        deploy_after_two_bills(backend, old, new)


@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_violation_that_no_default_causes_does_not_prevent_the_start(backend):
    unpaid = 'rule "r" for b in bills { b.paid == 0 }'
    deploy_after_two_bills(backend, shop(), shop(", total: Int = 0", unpaid))
    deploy_after_two_bills(backend, None, shop(", total: Int = 0", WITHIN_TOTAL))
