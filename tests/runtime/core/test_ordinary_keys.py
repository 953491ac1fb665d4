"""Keys and entity ids that begin with `__`."""

import random

import pytest

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.values.slot_keys import ESCAPE
from tests.support.programs import compile_text

PROGRAM = """cell A {
    memory {
        rows: Map<String, Map> [persistent]
        seats: Map<String, Int> [capacity(2)]
    }
    on put(k: String, n: Int) { rows.set(k, { k, n }) }
    on drop(k: String) { rows.delete(k) }
    on book(k: String) { seats.set(k, (seats.get(k) ?? 0) + 1)  seats.get(k) }
    on read(k: String) {
        [
            rows.get(k), rows.has(k), rows.len, rows.keys,
            rows.keys |> filter(x => x > k) |> take(2),
            rows.keys |> filter(x => starts_with(x, k)),
            rows.values |> filter(r => r.n == 1) |> map(r => r.k),
        ]
    }
}"""
KEYS = ["", "A", "_", "_^", "_^z", ESCAPE, f"{ESCAPE}__a", "__", "___", "__a", "__b", "_`", "a"]


def app_of(data=None, source=PROGRAM):
    spec = compile_text(source)
    return App(spec, StandaloneEngine(data))


@pytest.mark.slow
def test_a_slot_behaves_like_a_sorted_dict_for_any_key():
    app, model, rng = app_of(), {}, random.Random(1)
    for _ in range(300):
        key, number = rng.choice(KEYS), rng.randrange(3)
        if number:
            app.call("A", "put", [key, number])
            model[key] = {"k": key, "n": number}
        else:
            assert app.call("A", "drop", [key]) == bool(model.pop(key, None))
        key, keys = rng.choice(KEYS), sorted(model)
        assert app.call("A", "read", [key]) == [
            *(model.get(key), key in model, len(model), keys),
            [one for one in keys if one > key][:2],
            [one for one in keys if one.startswith(key)],
            [one for one in keys if model[one]["n"] == 1],
        ]


def test_capacity_counts_every_key():
    app = app_of()
    assert [app.call("A", "book", [key]) for key in ("__a", "__b", "__a")] == [1, 1, 2]
    with pytest.raises(SomaError, match=r'capacity.* set\("__c"\)'):
        app.call("A", "book", ["__c"])


ORDERS = """cell A {
    memory { rows: Map<String, Map> [persistent] }
    state order { initial: new  new -> paid  paid -> paid }
    on put(id: String) { rows.set(id, { id }) }
    on drop(id: String) { rows.delete(id) }
    on pay(id: String) { transition(id, "paid").id }
    on erase(id: String) { forget(id) }
    on paid() { rows.values |> filter(r => get_status(r.id) == "paid") |> map(r => r.id) }
}"""


def test_max_instances_counts_every_id():
    source = ORDERS.replace("order {", f"order [max_instances({len(KEYS)})] {{")
    app = app_of(source=source)
    for key in KEYS:
        app.call("A", "put", [key])
    for count, key in enumerate(KEYS, 1):
        assert app.call("A", "pay", [key]) == key
        assert app.call("A", "paid") == KEYS[:count]
    with pytest.raises(SomaError, match=r'reached: transition\("__c"\)'):
        app.call("A", "pay", ["__c"])
    assert app.call("A", "erase", ["__a"])
    assert app.call("A", "pay", ["__c"]) == "__c"


def test_an_enforced_rule_lists_every_id():
    rule = 'rule "r" [enforced] get_status(_id) == "new" || rows.has("a")\n'
    app = app_of(source=ORDERS.replace("on put", f"{rule} on put"))
    app.call("A", "put", ["a"])
    app.call("A", "pay", ["__a"])
    with pytest.raises(SomaError, match='rule "r" violated'):
        app.call("A", "drop", ["a"])


def test_a_stored_key_can_be_written_after_a_rule_has_been_added(tmp_path):
    for number, rule in enumerate(["", 'rule "r" rows.len <= 1']):
        with app_of(tmp_path, PROGRAM.replace("on put", f"{rule}\n on put")) as app:
            app.call("A", "put", ["__a", number])
            assert app.call("A", "read", ["__a"])[0] == {"k": "__a", "n": number}
