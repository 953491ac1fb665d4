"""Diagnostic codes for declared types, records and default values."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E184",
        "Misspelled type",
        "A type name closely resembles that of a record type or, in a record's fields, a built-in"
        " type. An unknown type name serves only as documentation, so input would not be"
        " validated. Correct the spelling.",
        "cell type Order { id: String } cell A { on put(o: Ordr) { o.id } }",
        "cell type Order { id: String } cell A { on put(o: Order) { o.id } }",
    ),
    CodeInfo(
        "A345",
        "Possibly misspelled built-in type",
        "An unknown type name serves only as documentation and accepts any value. This one"
        " resembles a built-in type; correct the spelling to have values validated.",
        "cell A { on pay(amount: Itn) { amount } }",
        "cell A { on pay(amount: Int) { amount } }",
    ),
    CodeInfo(
        "A351",
        "Field is shadowed by a built-in field",
        "Every Map, including a record, has the built-in fields `keys`, `values`, `length`, `len`"
        " and `size`, which shadow declared fields with those names. Rename the field, or read it"
        " with `x.get(name)`.",
        "cell type Parcel { id: String size: Int } cell A { on f(p: Parcel) { p.id } }",
        "cell type Parcel { id: String volume: Int } cell A { on f(p: Parcel) { p.volume } }",
    ),
    CodeInfo(
        "A346",
        "Duplicate parameter",
        "Two parameters have the same name, so the handler can see only the last one. Rename one"
        " of them.",
        "cell A { on move(from: String, from: String) { from } }",
        "cell A { on move(from: String, to: String) { to } }",
    ),
    CodeInfo(
        "A347",
        "`?.` is not optional chaining",
        "`e?` propagates errors but passes `()` through, and `()` has no fields. Unlike `?.` in"
        " JavaScript, Kotlin or Swift, the expression therefore fails when the value is missing."
        " Supply a default with `??`.",
        "cell A { memory { s: Map<String, Map> } on f(k: String) { s.get(k)?.name } }",
        "cell A { memory { s: Map<String, Map> } on f(k: String) { (s.get(k) ?? map()).name } }",
    ),
    CodeInfo(
        "E185",
        "Duplicate field or type name",
        "A record type declares a field twice, or has the same name as another type. Rename one of"
        " the duplicates.",
        "cell type Order { id: String id: Int } cell A { }",
        "cell type Order { id: String number: Int } cell A { }",
    ),
    CodeInfo(
        "E186",
        "Value does not match its record type",
        "A record literal has an undeclared field, lacks a required field, or has a field of the"
        " wrong type. To make a field optional, declare it as `name: Type?`.",
        "cell type Order { id: String amount: Int }"
        " cell A { memory { orders: Map<String, Order> }"
        ' on f() { orders.set("a", map("id", "a", "amout", 1)) } }',
        "cell type Order { id: String amount: Int }"
        " cell A { memory { orders: Map<String, Order> }"
        ' on f() { orders.set("a", map("id", "a", "amount", 1)) } }',
    ),
    CodeInfo(
        "A370",
        "Type mismatch",
        "An argument, a result, an operand or a value written to a slot does not have the type that"
        " is declared for it. Correct the value or the declaration; a type of `Any` accepts every"
        " value. With an edition, this is an error.",
        'cell A { on double(n: Int) { n * 2 } on f() { double("4") } }',
        "cell A { on double(n: Int) { n * 2 } on f() { double(4) } }",
    ),
    CodeInfo(
        "A371",
        "Value may be missing",
        "A value of an optional type, such as the result of `slot.get(key)`, is used where `()` is"
        " not allowed. Test it with `if`, `require` or `match`, or give a default with `??`. With"
        " an edition, this is an error.",
        "cell A { memory { s: Map<String, Int> } on f(k: String) { s.get(k) + 1 } }",
        "cell A { memory { s: Map<String, Int> } on f(k: String) { (s.get(k) ?? 0) + 1 } }",
    ),
    CodeInfo(
        "A372",
        "Result of an update is not used",
        "Values are immutable, so `push`, `with` and similar functions return a new value and leave"
        " their argument unchanged. Assign the result. With an edition, this is an error.",
        "cell A { on f(xs: List) { push(xs, 1) xs } }",
        "cell A { on f(xs: List) { xs = push(xs, 1) xs } }",
    ),
    CodeInfo(
        "E187",
        "Default value has the wrong type",
        "The default value of a parameter does not have the parameter's type. Change the value or"
        " the type.",
        'cell A { on f(limit: Int = "20") { limit } }',
        "cell A { on f(limit: Int = 20) { limit } }",
    ),
)
