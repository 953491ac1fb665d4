"""Diagnostic codes for declared types, records and default values."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E184",
        "Misspelt type",
        "The name of a type is almost that of a record type or, in the fields of a record, of a"
        " built-in type. What comes from outside would not be checked: a name that is no type is"
        " documentation.",
        "cell type Order { id: String } cell A { on put(o: Ordr) { o.id } }",
        "cell type Order { id: String } cell A { on put(o: Order) { o.id } }",
    ),
    CodeInfo(
        "A345",
        "A type that is almost a built-in one",
        "A name that is no type is documentation, and lets everything through. This one was"
        " probably meant to be checked.",
        "cell A { on pay(amount: Itn) { amount } }",
        "cell A { on pay(amount: Int) { amount } }",
    ),
    CodeInfo(
        "A351",
        "A field that a property hides",
        "All Maps have the properties `keys`, `values`, `length`, `len` and `size`, records too."
        " They hide fields of these names, which `x.get(name)` reads.",
        "cell type Parcel { id: String size: Int } cell A { on f(p: Parcel) { p.id } }",
        "cell type Parcel { id: String volume: Int } cell A { on f(p: Parcel) { p.volume } }",
    ),
    CodeInfo(
        "A346",
        "Two parameters of one name",
        "The handler sees the value of the last one, and the others are lost.",
        "cell A { on move(from: String, from: String) { from } }",
        "cell A { on move(from: String, to: String) { to } }",
    ),
    CodeInfo(
        "A347",
        "`?.` does not skip what is missing",
        "`e?` hands an error on. It lets `()` pass, which has no fields: the handler fails where"
        " the value is missing, while `?.` of JavaScript, Kotlin or Swift goes on.",
        "cell A { memory { s: Map<String, Map> } on f(k: String) { s.get(k)?.name } }",
        "cell A { memory { s: Map<String, Map> } on f(k: String) { (s.get(k) ?? map()).name } }",
    ),
    CodeInfo(
        "E185",
        "A record type that contradicts itself",
        "A record type declares a field twice, or has the name of another type.",
        "cell type Order { id: String id: Int } cell A { }",
        "cell type Order { id: String number: Int } cell A { }",
    ),
    CodeInfo(
        "E186",
        "A value does not fit its record type",
        "A record is written out with a field that its type does not have, without one that it"
        " needs, or with a value of another type. `name: Type?` is a field that may be missing.",
        "cell type Order { id: String amount: Int }"
        " cell A { memory { orders: Map<String, Order> }"
        ' on f() { orders.set("a", map("id", "a", "amout", 1)) } }',
        "cell type Order { id: String amount: Int }"
        " cell A { memory { orders: Map<String, Order> }"
        ' on f() { orders.set("a", map("id", "a", "amount", 1)) } }',
    ),
    CodeInfo(
        "E187",
        "A default of another type",
        "The value that a parameter has when nothing is given is of another type than the"
        " parameter.",
        'cell A { on f(limit: Int = "20") { limit } }',
        "cell A { on f(limit: Int = 20) { limit } }",
    ),
)
