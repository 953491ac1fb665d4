"""Generates handlers from a grammar of typed expression forms."""

import re

DECLARATIONS = """
cell type Level { variants { Low = "low", High = "high" } }
cell type Shape { variants { Dot, Circle(Float), Box { side: Decimal } } }
cell type Item {
    name: String, count: Int, note: String?, tags: List<String>
    size: Int = 1, price: Decimal = 0, level: Level = Low
}
cell type Page<T> { rows: List<T>, total: Int }
cell A {
    memory { items: Map<String, Item> counts: Map<Int, Int> pairs: Map<(Int, String), Bool> }
    on twice(n: Int) -> Int { n * 2 }
    on label(item: Item) { item.name + "!" }
    on lookup(key: String) -> Item? { items.get(key) }
    on third(d: Decimal) -> Decimal { d / 3 }
    on half(f: Float) -> Float { f / 2 }
    on depth(n: Int) { if n <= 0 || n > 5 { 0 } else { depth(n - 1) + 1 } }
    on paged(rows: List<Item>) -> Page<Item> { { rows, total: len(rows) } }
    on discard(key: String) { items.delete(key) }
    on parsed(text: String) { if text == "a" { { error: "no" } } else { { value: len(text) } } }
    on bumped(text: String) { { value: parsed(text)? + 1 } }
    on root(x: Int) -> Int [python("math:isqrt"), pure]
"""
ITEM = {"name": "a", "count": 2, "tags": ["a"]}
ID = "0F8FAD5B-D9CB-469F-A165-70867728950E"

# Each kind has a parameter of its type, and two arguments in JSON.
PARAMETERS = {
    "Int": ("n", "Int", 1, 0),
    "Float": ("f", "Float", 2, 0.5),
    "Decimal": ("d", "Decimal", 10, "0.00"),
    "String": ("s", "String", "a", "7"),
    "Bool": ("b", "Bool", True, False),
    "Bytes": ("raw", "Bytes", "YQ==", ""),
    "UUID": ("id", "UUID", ID, ID.lower()),
    "Date": ("day", "Date", "2028-02-29", "2030-01-01"),
    "DateTime": ("time", "DateTime", "2028-02-29T12:00:00+01:00", "2030-01-01T00:00:00Z"),
    "Level": ("level", "Level", "low", "high"),
    "Shape": ("shape", "Shape", "Dot", "Dot"),
    "Item": ("item", "Item", ITEM, {**ITEM, "note": "x", "price": 3}),
    "Items": ("rows", "List<Item>", [ITEM, ITEM], []),
    "Prices": ("prices", "Map<String, Decimal>", {"a": 1, "keys": 2}, {}),
    "Names": ("names", "Map<Int, String>", {"10": "a", "9": "b"}, {}),
    "Patch": ("change", "Patch<Item>", {"count": 5, "note": None}, {}),
    "Page": ("page", "Page<Item>", {"rows": [ITEM], "total": 1}, {"rows": [], "total": 0}),
    "Int?": ("opt", "Int?", 4, None),
    "Bool?": ("flag", "Bool?", True, None),
    "String?": ("text", "String?", "a", None),
    "Item?": ("maybe", "Item?", ITEM, None),
}
# `<Kind>` stands for an expression of that kind, and ` | ` for a line break.
_FORMS = {
    "Int": """3; 2s; <Int> + <Int>; <Int> * <Int>; <Int> % 3; -<Int>; len(<String>); len(<Items>);
        <Item>.count; <Item>.size; <Int?> ?? <Int>; twice(<Int>); depth(<Int>); root(9);
        max(<Int>, <Int>); sum_by(<Items>, "count"); round(<Float>); len(<Bytes>); <Page>.total;
        <Items> |> count(x => x.count > <Int>); if opt != () { opt + 1 } else { <Int> };
        reduce(<Items>, 0, (total, x) => total + x.count); match <Int?> { () -> 0 | v -> v + 1 };
        <DateTime> - <DateTime>; (<Int>, <String>)[0]; sum(<Names>.keys); sum(counts.keys);
        <Int?> ?? fail(404, "none"); match <Level> { Low -> <Int> | High -> 2 };
        match <Items> { [] -> 0 | [x, ...more] -> x.count + len(more) }; twice(from_json("4"));
        match <Item> { {count} -> count }; if change.has("count") { change.count } else { 0 }""",
    "Float": """1.5; <Float> + <Int>; <Float> * <Float>; <Int> / 2; half(<Int>); -<Float>;
        to_float(<Decimal>); if <Bool> { <Float> } else { 1 }; round(<Float>, 1);
        match <Shape> { Circle(r) -> r | _ -> 0 }""",
    "Decimal": """decimal("1.10"); <Decimal> + <Int>; <Decimal> - <Decimal>; <Decimal> / 4;
        third(<Int>); <Item>.price; <Prices>[<String>] ?? 0; sum(<Prices>.values);
        sum_by(<Items>, "price"); min(<Decimal>, 1); reduce(<Items>, 0, (t, x) => t + x.price);
        match <Shape> { Dot -> 0 | Circle(r) -> 1 | Box { side } -> side }""",
    "String": """"a"; "{n} {item.name} {d}"; <String> + <String>; <Item>.name; label(<Item>);
        to_string(<Int?>); <String?> ?? <String>; uppercase(<String>); join(<Item>.tags, <String>);
        if <Bool> { <String> } else { <String> }; join(map(<Items>, label), ","); sha256(<Bytes>);
        join(<Prices>.keys, "");
        match <Int> { 0..3 -> "few" | v if v > 9 -> "many" | _ -> <String> };
        match <String> { "a" + rest -> rest | _ -> "" }; format_time(<DateTime>)""",
    "Bool": """true; <Int> < <Int>; <Float> >= <Int>; <Decimal> > <Decimal>; <Date> <= <Date>;
        <String> == <String>; <UUID> != <UUID>; <Level> == High; !<Bool>; <Bool> && <Bool>;
        <Item?> == (); maybe != () && maybe.count > <Int>; maybe == () || maybe.name == <String>;
        items.has(<String>); contains(<Item>.tags, <String>); <Bool?> ?? false;
        any(<Items>, x => <Bool>); (<Int>, <String>) < (<Int>, <String>)""",
    "Bytes": "bytes(<String>); <Bytes> + <Bytes>",
    "UUID": "uuid(); to_uuid(<String>) ?? <UUID>",
    "Date": "today(); <Date> + 3d; add_months(day, 1); date(time)",
    "DateTime": "utc_now(); <DateTime> - 1d; datetime(day)",
    "Level": "High; Level.Low; <Item>.level",
    "Shape": "Dot; Circle(<Int>); Circle(<Float>); Box { side: <Int> }",
    "Item": """<Item?> ?? <Item>; { ...<Item>, count: <Int> }; { ...<Item>, price: <Int> };
        { ...<Item>, note: <String?> }; { ...<Item>, ...<Patch> }; Item { ...<Item>, size: <Int> };
        Item { name: <String>, count: <Int>, tags: [<String>], price: <Int> };
        maybe ?? { name: <String>, count: <Int>, tags: [] }; from_json(to_json(item), Item);
        if items.has(s) { items.get(s) } else { item };
        if len(rows) > 0 { first(rows) } else { item }""",
    "Items": """items.values; [<Item>, <Item>]; push(<Items>, <Item>); <Items> + <Items>;
        filter(<Items>, x => x.name != <String>); map(<Items>, x => { ...x, count: <Int> });
        sort_by(<Items>, "count"); take(<Items>, <Int>); <Page>.rows""",
    "Prices": "{ ...<Prices>, a: <Int> }",
    "Names": '{ ...<Names>, "{<Int>}": <String> }',
    "Patch": "{ ...change, count: <Int> }",
    "Page": "paged(<Items>)",
    "Int?": """counts.get(<Int>); to_int(<String>); <Int>; <Item?>?.count; <Patch>.count;
        try { <Int> }.value;
        if b { let r = bumped(<String>) | if r.error != () { print(r.error) } | r.value }
        else { opt }""",
    "Bool?": "pairs.get((<Int>, <String>))",
    "String?": 'env("UNSET"); <Item>.note; <Names>[<Int>]; try { <Int> }.error',
    "Item?": """lookup(<String>); first(<Items>); <Item>; <Items>.get(<Int>);
        find(<Items>, x => x.count == <Int>)""",
    "Statement": """items.set(<String>, <Item>); counts.set(<Int>, <Int>); n = <Int>; n += <Int>;
        s = <String>; item = <Item>; maybe = <Item?>; opt = <Int?>; rows = <Items>; d += <Int>;
        time += 1h; items.delete(s); discard(s); pairs.set((<Int>, <String>), <Bool>);
        if <Bool> { <Statement> } else { <Statement> }; require <Bool> else 404 "no";
        for e in <Items> { n += e.count <Statement> }; for (i, k) in pairs.keys { n += i s = k };
        for e in names { n += e.key }; while <Bool> { <Statement> break };
        if maybe != () { <Statement> item = maybe };
        if items.has(s) { <Statement> item = items[s] };
        if b { let v: Decimal = <Int> d = v / 3 };
        if b { let (i, k) = (<Int>, <String>) n = i s = k };
        if b { let g = x => x.count + <Int> n = g(<Item>) };
        if b { let r = try { <Int> } if r.error == () { n = r.value } }""",
}
FORMS = {
    kind: [" ".join(form.split()).replace(" | ", "\n") for form in text.split(";")]
    for kind, text in _FORMS.items()
}
_READ = "let _ = (n, s, d, time, item, maybe, opt, rows) "
"""Follows a statement, because an assignment whose value is never used is an error."""
_HOLE = re.compile(r"<([A-Za-z]+\??)>")


def _filled(rng, form, depth, mistakes):
    def part(hole):
        kind = hole[1]
        if kind != "Statement" and rng.random() < mistakes:
            kind = rng.choice(list(PARAMETERS))
        if kind != "Statement" and (depth <= 0 or rng.random() < 0.3):
            return PARAMETERS[kind][0]
        text = _filled(
            rng, rng.choice(FORMS[kind][: None if depth > 0 else 4]), depth - 1, mistakes
        )
        return text if kind == "Statement" else f"({text})"

    return _HOLE.sub(part, form)


def handlers(rng, depth, mistakes):
    """Yield a route for each form, as its name, source and two request bodies.

    With the probability `mistakes`, a part gets another type, so that `check` has to decide.
    """
    forms = ((kind, form) for kind, listed in FORMS.items() for form in listed)
    for number, (kind, form) in enumerate(forms):
        if kind == "Statement":
            kind, form = "Int", f"{form} {_READ}return n + item.count"
        else:
            form = f"{f'<Statement> {_READ}' if depth > 1 else ''}return {form}"
        body = _filled(rng, form, depth, mistakes)
        words = {"n", "s", *re.findall(r"\w+", body)}
        params = [one for one in PARAMETERS.values() if one[0] in words]
        declared = ", ".join(f"{name}: {written}" for name, written, *_ in params)
        head = f'on f{number}({declared}) -> {PARAMETERS[kind][1]} [POST "/f{number}", embed]'
        yield f"f{number}", f"{head} {{ {body} }}", [{p[0]: p[at] for p in params} for at in (2, 3)]
