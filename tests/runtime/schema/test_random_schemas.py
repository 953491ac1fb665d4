"""For random pairs of schemas, either the start is refused or all is read as its new type."""

from collections import Counter
from random import Random

import pytest

from somart.core.schema.check import SchemaMismatch
from somart.core.txn.transaction import drive
from somart.core.values import Variant
from tests.runtime.schema.schema_programs import started
from tests.support.soak_cases import soak_count

SCALARS = {"Int": (int,), "Float": (float, int), "String": (str,), "Bool": (bool,)}
DEFAULTS = {"Int": "7", "Float": "0.5", "String": '"d"', "Bool": "true"}
SAMPLES = {"Int": 3, "Float": 1.5, "String": "s", "Bool": False, "Any": "any"}


def random_type(rng, named):
    name = rng.choice([*SCALARS, *SCALARS, "Any", *named])
    return rng.choice(["{}", "{}", "{}?", "{}?", "List<{}>", "Map<String, {}>"]).format(name)


def random_schema(rng):
    """A field is [name, type, former name, whether it has a default]."""
    return {
        "Inner": [[name, random_type(rng, []), "", False] for name in "ab"],
        "Row": [[name, random_type(rng, ["Inner", "Kind"]), "", False] for name in "cde"],
        "Kind": [["One", ""], ["Two", ""]],
        "slot": rng.choice(["Row", "Row", "Row", "List<Row>", "Row?"]),
    }


def mutated(rng, old):
    new = {name: part if name == "slot" else [*map(list, part)] for name, part in old.items()}
    for step in range(rng.choice([1, 1, 2])):
        record = rng.choice(["Inner", "Row", "Row"])
        fields, declared = new[record], rng.random() < 0.6
        field, named = rng.choice(fields), ["Inner", "Kind"] if record == "Row" else []
        match rng.randrange(7):
            case 0:
                field[0], field[2] = f"r{step}", (field[2] or field[0]) * declared
            case 1:
                field[1], field[3] = random_type(rng, named), False
            case 2:
                field = max(fields, key=lambda one: one[1].endswith("?"))
                field[1] = field[1][:-1] if field[1].endswith("?") else f"{field[1]}?"
                field[3] = rng.random() < 0.4
            case 3:
                fields.append([f"n{step}", random_type(rng, named), "", declared])
            case 4 if len(fields) > 1:
                fields.remove(field)
            case 5:
                new["Kind"][0] = ["First", "One" if declared else ""]
            case 6:
                new["slot"] = random_type(rng, ["Row", "Row", "Inner"])
    return new


def source_of(schema):
    def was(name):
        return f" [was {name}]" if name else ""

    def field(name, kind, former, has_default):
        default = DEFAULTS.get(kind.rstrip("?")) if has_default else None
        return f"{name}: {kind}{was(former)}" + (f" = {default}" if default else "")

    records = (
        f"cell type {name} {{ {', '.join(field(*one) for one in schema[name])} }}"
        for name in ("Inner", "Row")
    )
    variants = ", ".join(name + was(former) for name, former in schema["Kind"])
    return f"""{" ".join(records)} cell type Kind {{ variants {{ {variants} }} }}
    cell A {{
        memory {{ rows: Map<String, {schema["slot"]}> [persistent] }}
        on put(key: String, row: Any) {{ rows.set(key, row) }}
        on every_row() {{ rows.values }}
    }}"""


def item_of(kind):
    return kind[:-1].partition("<")[2].removeprefix("String, ")


def sample(rng, schema, kind):
    if kind.endswith("?"):
        return rng.choice([None, sample(rng, schema, kind[:-1])])
    if "<" in kind:
        items = [sample(rng, schema, item_of(kind)) for _ in range(rng.randrange(3))]
        return items if kind.startswith("List") else dict(zip("xy", items, strict=False))
    if kind == "Kind":
        return Variant("Kind", rng.choice(schema["Kind"])[0], None, None)
    if kind in schema:
        return {name: sample(rng, schema, inner) for name, inner, *_ in schema[kind]}
    return SAMPLES[kind]


def has_type(schema, kind, value):
    """Written without the runtime's types. A field that the type lacks would be lost."""
    if kind.rstrip("?") == "Any" or value is None:
        return kind == "Any" or kind.endswith("?")
    kind = kind.rstrip("?")
    if "<" in kind:
        if type(value) is not (list if kind.startswith("List") else dict):
            return False
        items = value if type(value) is list else value.values()
        return all(has_type(schema, item_of(kind), item) for item in items)
    if kind == "Kind":
        return type(value) is Variant and value.name in dict(schema["Kind"])
    if kind not in schema:
        return type(value) in SCALARS[kind]
    fields = {name: inner for name, inner, *_ in schema[kind]}
    return (
        type(value) is dict
        and all(key in fields or item is None for key, item in value.items())
        and all(has_type(schema, inner, value.get(name)) for name, inner in fields.items())
    )


@pytest.mark.slow
@pytest.mark.parametrize("pairs", [40, soak_count(3000)])
def test_a_program_that_starts_reads_every_row_as_its_type(tmp_path, pairs):
    outcomes = Counter()
    for seed in range(pairs):
        rng, folder = Random(seed), tmp_path / str(seed)
        old = random_schema(rng)
        new = mutated(rng, old)
        with started(folder, source_of(old)) as app, app.transaction():
            for key in "123":
                drive(app.A.put(key, sample(rng, old, old["slot"])))
        try:
            with started(folder, source_of(new)) as app:
                rows = app.call("A", "every_row")
        except SchemaMismatch:
            outcomes["refused"] += 1
            continue
        outcomes["started"] += 1
        assert len(rows) == 3
        assert all(has_type(new, new["slot"], row) for row in rows), (seed, source_of(new), rows)
    print(f"{pairs} pairs: {dict(outcomes)}")
    assert min(outcomes["refused"], outcomes["started"]) > pairs / 5
