"""Keys that begin with `__` in each edition."""

import random

import pytest

from somac.codegen.generate import generate
from somac.codegen.in_memory import load_in_memory
from somac.frontend.load import load_text
from somac.manifest import Manifest
from somart.backends.sqlite.engine import StandaloneEngine
from somart.errors import SomaError
from somart.executor.app import App
from somart.values.slot_keys import ESCAPE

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


def app_of(edition, data=None):
    program = load_text(PROGRAM, edition=edition).program
    spec = load_in_memory(generate(program, Manifest(), runtime="somart"))
    return App(spec, StandaloneEngine(data))


@pytest.mark.parametrize("edition", ["2027", "2028"])
def test_a_slot_behaves_like_a_sorted_dict_for_any_key(edition):
    app, model, rng = app_of(edition), {}, random.Random(1)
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


@pytest.mark.parametrize("edition", [None, "2027", "2028"])
def test_capacity_counts_every_key(edition):
    app = app_of(edition)
    assert [app.call("A", "book", [key]) for key in ("__a", "__b", "__a")] == [1, 1, 2]
    with pytest.raises(SomaError, match=r'capacity.* set\("__c"\)'):
        app.call("A", "book", ["__c"])


def test_rows_survive_an_edition_upgrade_and_its_rollback(tmp_path):
    for number, (edition, listed) in enumerate([(None, []), ("2028", ["__a"]), (None, ["__a"])]):
        app = app_of(edition, tmp_path)
        assert app.call("A", "read", ["__a"])[0] == ({"k": "__a", "n": number} if number else None)
        app.call("A", "put", ["__a", number + 1])
        assert app.call("A", "read", ["__a"])[3] == listed
        app.close()
