"""A generated, fully typed program that passes `check` raises no type error when it runs."""

import random

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from tests.compiler.typecheck.typed_programs import rejections, running
from tests.support.programs import load_program

DECLARATIONS = """
cell type Item { name: String, count: Int, note: String?, tags: List<String> }
cell A {
    memory { items: Map<String, Item> counts: Map<String, Int> }
    on twice(n: Int) -> Int { n * 2 }
    on label(item: Item) -> String { item.name + "!" }
    on lookup(key: String) -> Item? { items.get(key) }
"""
PARAMETERS = "n: Int, s: String, b: Bool, item: Item, maybe: Item?, all_: List<Item>, opt: Int?"
FORMS = {
    "Int": """n; 3; <Int> + <Int>; <Int> * <Int>; -<Int>; len(<String>); len(<Items>); <Item>.count;
        <Int?> ?? <Int>; twice(<Int>); max(<Int>, <Int>); sum_by(<Items>, "count");
        count(<Items>, x => x.count > <Int>); if opt != () { opt + 1 } else { <Int> };
        reduce(<Items>, 0, (acc, val) => acc + val.count); match <Int?> { () -> 0 v -> v + 1 }""",
    "String": """s; "a"; <String> + <String>; <Item>.name; label(<Item>); to_string(<Int?>);
        <Item>.note ?? <String>; uppercase(<String>); join(<Item>.tags, <String>);
        if <Bool> { <String> } else { <String> }""",
    "Bool": """b; <Int> < <Int>; <String> == <String>; !<Bool>; <Bool> && <Bool>; <Item?> == ();
        maybe != () && maybe.count > <Int>; maybe == () || maybe.name == <String>;
        items.has(<String>); contains(<Item>.tags, <String>)""",
    "Item": """item; <Item?> ?? <Item>; { ...<Item>, count: <Int> };
        { ...<Item>, note: <String> };
        { name: <String>, count: <Int>, tags: [<String>] };
        if items.has(s) { items.get(s) } else { item }""",
    "Items": """all_; items.values; [<Item>]; push(<Items>, <Item>); <Items> + <Items>;
        filter(<Items>, x => x.name != <String>); map(<Items>, x => { ...x, count: <Int> });
        sort_by(<Items>, "count"); take(<Items>, <Int>)""",
    "Int?": "opt; counts.get(<String>); to_int(s + <String>); <Int>",
    "Item?": """maybe; lookup(<String>); first(<Items>); <Item>;
        find(<Items>, x => x.count == <Int>)""",
    "Statement": """items.set(<String>, <Item>); counts.set(<String>, <Int>); n = <Int>; n += <Int>;
        s = <String>; item = <Item>; maybe = <Item?>; opt = <Int?>; all_ = <Items>; items.delete(s);
        if <Bool> { <Statement> } else { <Statement> };
        for e in <Items> { n += e.count <Statement> };
        if maybe != () { <Statement> item = maybe };
        if opt == () { return <Int> } <Statement> n = opt""",
}
CHOICES = {kind: [form.strip() for form in forms.split(";")] for kind, forms in FORMS.items()}
VALUES = [kind for kind in CHOICES if kind != "Statement"]
ITEM = {"name": "a", "count": 2, "note": None, "tags": ["a"]}
ARGUMENTS = [[1, "a", True, ITEM, ITEM, [ITEM], 4], [0, "7", False, ITEM, None, [], None]]


def generated(rng, kind, depth):
    """Return source of this kind. Some parts get another type, so `check` has to decide."""
    if kind in VALUES and rng.random() < 0.06:
        kind = rng.choice(VALUES)
    text = rng.choice(CHOICES[kind]) if depth > 0 else CHOICES[kind][0]
    for inner in CHOICES:
        while f"<{inner}>" in text:
            text = text.replace(f"<{inner}>", generated(rng, inner, depth - rng.randint(1, 2)), 1)
    return f"({text})" if kind in VALUES and " " in text else f"{text} " if kind in VALUES else text


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(0, marks=pytest.mark.slow),
        *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 20)),
    ],
)
def test_an_accepted_handler_raises_no_type_error(seed):
    rng = random.Random(seed)
    handlers = []
    for number in range(120):
        body = " ".join(generated(rng, "Statement", 3) for _ in range(2))
        body += " let _ = (n, s, item, maybe, all_, opt)"  # an unused assignment is an error
        text = f"on f{number}({PARAMETERS}) -> Int {{ {body} return {generated(rng, 'Int', 2)} }}"
        handlers.append(" ".join(text.split()))
    first = DECLARATIONS.count("\n") + 1
    diagnostics = check(
        load_program(DECLARATIONS + "\n".join(handlers) + "}"), Manifest(), warns=False
    )
    rejected = {x.span.line - first for x in diagnostics if x.severity is Severity.ERROR}
    accepted = {at: text for at, text in enumerate(handlers) if at not in rejected}
    assert min(len(accepted), len(rejected)) > 10
    with running(DECLARATIONS + "\n".join(accepted.values()) + "}") as app:
        for number, text in accepted.items():
            for arguments in ARGUMENTS:
                print(text)
                assert type(app.call("A", f"f{number}", arguments)) is int


def test_a_parsed_literal_is_optional():
    text = 'cell A { on f() -> Int { to_int("a") } }'
    assert rejections(text)
