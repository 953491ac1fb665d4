"""`[enforced]` rules: their syntax, which ids are checked, and every kind of transaction."""

import pytest
import trio

from somac.check.context import CheckContext
from somac.check.contracts.rule_checks import check_rules
from somac.formatter import format_text
from somac.frontend import nodes as n
from somac.frontend.program import sections
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, SomaError
from somart.core.executor.operator_actions import manual_transition
from somart.core.txn.transaction import drive
from tests.support.programs import compile_program

SHOP = """cell Shop {
    memory {
        debit: Map<String, Int> [persistent]
        credit: Map<String, Int> [persistent]
        orders: Map<String, Map> [persistent]
    }
    state order { initial: new  new -> paid }
    RULE
    on book(id: String, d: Int, c: Int) { debit.set(id, d)  credit.set(id, c) }
    on slowly(id: String, d: Int, c: Int) { sleep(0)  book(id, d, c) }
    on drop(id: String) { debit.delete(id) }
    on order(id: String, account: String) { orders.set(id, { account: account }) }
    on pay(id: String) { transition(id, "paid") }
    on bulk() { each 1 k in ["a", "bb", "c"] { book(k, 1, len(k)) } }
    on booked() { debit.keys }
    on _debit(key: String) { debit.get(key) ?? 0 }
}"""
BALANCED = "_debit(_id) == (credit.get(_id) ?? 0)"


def enforcement_errors(program):
    return check_rules(CheckContext(program, Manifest()))


def shop(condition):
    return SHOP.replace("RULE", f'rule "r" [enforced, scan] {condition}')


def app_of(source, **options):
    program = load_text(source).program
    assert not list(enforcement_errors(program))
    return App(compile_program(program, **options))


def assert_rejected(call, *arguments):
    with pytest.raises(SomaError, match='rule "r" violated') as caught:
        call(*arguments)
    assert caught.value.status == 409


@pytest.mark.parametrize(
    ("condition", "accepted", "rejected"),
    [
        (BALANCED, ["book a 2 2"], "book a 3 2"),
        (BALANCED, ["slowly a 2 2"], "slowly b 3 2"),
        (BALANCED, ["book a 2 2"], "drop a"),
        ("debit.len <= 1", ["book a 1 1", "book a 2 2"], "book b 1 1"),
        ('get_status(_id) == "new" || orders.has(_id)', ["order a x", "pay a"], "pay b"),
        (
            "(orders.values |> count(o => o.account == _id)) <= 1",
            ["order a x", "order b y"],
            "order b x",
        ),
        (
            "!debit.has(_id) || (orders.values |> any(o => _id == to_string(o.account)))",
            ["order o x", "book x 1 1"],
            "order o y",
        ),
        (
            "!orders.has(_id) || debit.has(orders.get(_id).account)",
            ["book x 1 1", "book y 1 1", "order o x", "drop y"],
            "drop x",
        ),
        ("debit.has(_id) || credit.len <= 1", ["book a 1 1"], "book b 1 1"),
        ("idiv(1, debit.get(_id) ?? 1) >= 0", ["book a 1 1"], "book a 0 0"),
    ],
)
def test_a_violating_call_is_rolled_back(condition, accepted, rejected):
    app = app_of(shop(condition))

    def call(line):
        handler, *words = line.split()
        return app.call("Shop", handler, [int(w) if w.isdigit() else w for w in words])

    for line in accepted:
        call(line)
    before = call("booked")
    assert_rejected(call, rejected)
    assert call("booked") == before


def test_an_entity_cannot_hide_from_a_rule_that_lists_ids():
    app = app_of(shop('get_status(_id) == "new" || debit.has("a")'))
    app.call("Shop", "book", ["a", 1, 1])
    app.call("Shop", "pay", ["__a"])
    assert_rejected(app.call, "Shop", "drop", ["a"])


def test_each_batch_is_checked():
    app = app_of(shop(BALANCED))
    with pytest.raises(SomaError, match=r'item 2 failed: .*rule "r" violated'):
        app.call("Shop", "bulk")
    assert app.call("Shop", "booked") == ["a"]


def test_clients_operators_and_python_callers_are_all_checked():
    app = app_of(shop('get_status(_id) == "new"'))
    assert_rejected(trio.run, app.invoke, "Shop", "pay", ["a"], "127.0.0.1")
    assert_rejected(trio.run, manual_transition, app, app.Shop, "order", "b", "paid", "ann")
    assert_rejected(app.call, "Shop", "pay", ["b"])

    def from_python():
        with app.transaction():
            drive(app.Shop.pay("b"))

    assert_rejected(from_python)


def test_tests_jobs_and_timers_are_checked(soma_on):
    more = """on enqueue() { later book("j", 1, 2) [tries 1] }
        every 1min { book("t", 1, 2) }
        on booked()"""
    tests = """cell test T {
        property "p" forall x: Int in 0..1 ensures
            try { book("a", 1, 2) }.error |> contains("violated")
        test "handler" { assert try { book("a", 1, 2) }.error |> contains("violated") }
        test "background" {
            enqueue()
            assert try { advance_clock(2min) }.error |> contains("violated")
            assert booked() == []
        }
    }"""
    done = soma_on(shop(BALANCED).replace("on booked()", more) + tests, "test")
    assert (done.code, done.out.splitlines()[-1]) == (0, "3 tests: 3 passed, 0 failed"), done.output


@pytest.mark.slow
def test_an_existing_violation_blocks_only_writes_that_leave_it_unfixed(soma_on):
    assert soma_on(SHOP.replace("RULE", ""), "run", "book", "a", "1", "2").code == 0
    calls = (("b", "1", "1"), ("a", "1", "3"), ("a", "3", "3"))
    assert [soma_on(shop(BALANCED), "run", "book", *call).code for call in calls] == [0, 1, 0]


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        ("_debit(_id) ==", "_debit(_id) + idiv(now_ms(), 1000) ==", "E114"),
        ("{ debit.get(key) ?? 0 }", "{ debit.set(key, 0)  0 }", "E114"),
        ("_debit(_id)", '_debit("{_id}!")', "E115"),
        ("{ debit.get(key) ?? 0 }", '{ key = "a"  debit.get(key) ?? 0 }', "E115"),
        ("_debit(_id)", "(orders.values |> count(o => o.account != _id))", "E115"),
        ("_debit(_id)", "(orders.values |> count(o => o.account == _id || o.x))", "E115"),
        ("Int> [persistent]", "Int> [persistent, ttl(1h)]", "E116"),
        ("Int> [persistent]", "Int> [persistent, capacity(9), evict(lru)]", "E116"),
        ("Int> [persistent]", "Int> [ephemeral]", "E116"),
        ("state order", "scale { replicas: 3, consistency: causal } state order", "E116"),
    ],
)
def test_an_unenforceable_rule_is_rejected(soma_on, old, new, code):
    source = shop(BALANCED).replace(old, new, 1)
    assert [found.code for found in enforcement_errors(load_text(source).program)] == [code]
    done = soma_on(source, "run", "booked")
    assert done.code == 1
    assert 'rule "r" cannot be checked at commit' in done.output


@pytest.mark.parametrize(
    ("written", "annotations"),
    [
        ("[proved] true", ("proved",)),
        ("[enforced, proved]\n (1) == 1", ("enforced", "proved")),
        ("[proved] [1] == [1]", ("proved",)),
        ("[proved] == [1]", ()),
        ("[proved][0]", ()),
        ("[proved] - 1", ()),
        ("[proved, enforced] |> all(x => x)", ()),
        ("len([proved]) == 1", ()),
    ],
)
def test_a_list_literal_stays_an_expression(written, annotations):
    program = load_text(f'cell A {{ rule "r" {written} }}').program
    [rule] = sections(program.cells[0], n.DataRule)
    assert rule.annotations == annotations


def test_a_long_rule_is_formatted_below_its_name():
    name, condition = "n" * 60, "(debit.get(_id) ?? 0) == (credit.get(_id) ?? 0)"
    wanted = f'cell A {{\n    rule "{name}" [enforced]\n        {condition}\n}}\n'
    assert format_text(f'cell A {{ rule "{name}" [ enforced ] {condition} }}').text == wanted
