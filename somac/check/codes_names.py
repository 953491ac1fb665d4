"""Diagnostic codes for names, calls, `[native]` handlers, the manifest and general advice."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E201",
        "Undefined variable",
        "The name is not a parameter, a `let` binding, a loop or pattern variable, or a unit"
        " variant. Cells, slots, handlers and builtins cannot be used as values. Guards and"
        " effects can also use `_id`, `_from` and `_to`; invariants can use `_slot_len`,"
        " `_slot_name` and `_key`. Correct the name or define the variable.",
        "cell A { on f(total: Int) { totl + 1 } }",
        "cell A { on f(total: Int) { total + 1 } }",
    ),
    CodeInfo(
        "E202",
        "Undefined function",
        "The called name is not a builtin, a handler of any cell, or a variable. Correct the name"
        " or define the handler.",
        "cell A { on f(xs: List) { lenght(xs) } }",
        "cell A { on f(xs: List) { len(xs) } }",
    ),
    CodeInfo(
        "E203",
        "Wrong number of arguments",
        "A handler, builtin, method or slot operation is called with too few or too many"
        " arguments. Trailing arguments can be omitted if their parameters are optional (`name:"
        " Type?`) or have a default. Extra arguments to a builtin would be ignored at run time.",
        "cell A { on add(a: Int, b: Int) { a + b } on f() { add(1) } }",
        "cell A { on add(a: Int, b: Int) { a + b } on f() { add(1, 2) } }",
    ),
    CodeInfo(
        "E204",
        "Unknown operation or method",
        "Slots support `get set delete has append len keys values list backend` and their aliases;"
        " other values support `get has keys values len split`. Functions cannot be called as"
        " methods; use a pipe, as in `xs |> push(1)`.",
        'cell A { memory { s: Map<String, Int> } on f() { s.gett("a") } }',
        'cell A { memory { s: Map<String, Int> } on f() { s.get("a") } }',
    ),
    CodeInfo(
        "E205",
        "Wrong payload for a variant",
        "A variant must be constructed with exactly its declared payload: `B(1, 2)` for a tuple"
        " variant, or `C { x: 1 }` with every field for a struct variant.",
        "cell type T { variants { None_ Some(Int) } } cell A { on f() { Some(1, 2) } }",
        "cell type T { variants { None_ Some(Int) } } cell A { on f() { Some(1) } }",
    ),
    CodeInfo(
        "E206",
        "Pipe target is not a call",
        "A pipe passes its left operand to a function, so its right operand must have the form"
        " `name` or `name(…)`.",
        "cell A { on f(x: Int) { x |> (y => y + 1) } }",
        "cell A { on inc(y: Int) { y + 1 } on f(x: Int) { x |> inc } }",
    ),
    CodeInfo(
        "E207",
        "Unknown target of `delegate`",
        '`delegate("Cell", "handler", …)` names a cell or handler that does not exist. Correct the'
        " name.",
        'cell A { on f() { delegate("B", "go") } } cell B { on run() { 1 } }',
        'cell A { on f() { delegate("B", "run") } } cell B { on run() { 1 } }',
    ),
    CodeInfo(
        "E208",
        "Misspelled name in an interpolation",
        "An interpolation with an unknown name is left as literal text, and this name closely"
        " resembles a known one. Correct the spelling. This is not reported after a `$`, or in"
        " programs that fill templates with `render`.",
        'cell A { on f(name: String) { "Hello {nmae}" } }',
        'cell A { on f(name: String) { "Hello {name}" } }',
    ),
    CodeInfo(
        "E210",
        "`break` or `continue` outside a loop",
        "`break` and `continue` apply to the innermost loop, so they can be used only inside one.",
        "cell A { on f() { break } }",
        "cell A { on f() { while true { break } } }",
    ),
    CodeInfo(
        "E220",
        "Unsupported operation in a native handler",
        "A `[native]` handler can use only arithmetic, comparisons, logic, variables, loops over"
        " `range`, other native handlers of its cell, and the native builtins. Remove the"
        " operation or the annotation.",
        'cell A { on f(n: Int) [native] { print("n") } }',
        "cell A { on f(n: Int) [native] { n * 2 } }",
    ),
    CodeInfo(
        "E221",
        "`each` is not allowed here",
        "`each 1000 row in rows { … }` commits the handler's earlier writes, and then commits"
        " after every 1000 items. It is therefore allowed only directly in the body of a handler,"
        " `every` or `after`, or in a branch of an `if` or `match` that is the last statement of"
        " that body. Move it out of any loop, lambda, `try`, guard, effect, invariant or other"
        " `each`.",
        "cell A { memory { s: Map<String, Int> } on f(days: List) { for rows in days {"
        " each 100 row in rows { s.set(row.id, row.n) } } } }",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 100 row in rows { s.set(row.id, row.n) } } }",
    ),
    CodeInfo(
        "E222",
        "Body of `each` cannot be retried",
        "After a conflict, one step of an `each` is retried on its own; earlier steps are already"
        " committed. The body can therefore read the handler's variables but not assign to them,"
        " and cannot exit with `return`, `break` or `?`. Use `continue` to skip an item. An error,"
        " such as a failed `require`, rolls back the step and ends the handler.",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) { let sum = 0"
        " each 100 row in rows { s.set(row.id, row.n) sum += row.n } sum } }",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 100 row in rows { s.set(row.id, row.n) } sum_by(rows, row => row.n) } }",
    ),
    CodeInfo(
        "E223",
        "Handler with `each` called from another handler",
        "A called handler runs in its caller's transaction. A handler with `each` runs several"
        " transactions, so it would commit part of the caller's work. Call it only from outside"
        " (HTTP, the command line, the bus or Python), or from an assertion in a test cell, which"
        " runs all its steps as one.",
        "cell A { memory { s: Map<String, Int> } on put(rows: List) {"
        " each 100 row in rows { s.set(row.id, row.n) } } on f(rows: List) { put(rows) } }",
        "cell A { memory { s: Map<String, Int> } on store(row: Map) { s.set(row.id, row.n) }"
        " on f(rows: List) { each 100 row in rows { store(row) } } }",
    ),
    CodeInfo(
        "E224",
        "Batch size of `each` is zero",
        "The number after `each` is the number of items per transaction. It must be at least 1.",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 0 row in rows { s.set(row.id, row.n) } } }",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 1000 row in rows { s.set(row.id, row.n) } } }",
    ),
    CodeInfo(
        "W225",
        "`each` writes a slot from stale rows",
        "Other transactions run between the steps of an `each`. Each step reads its rows again if"
        " the loop iterates over a slot's `keys` or `values`, possibly filtered, sorted or"
        " truncated. These items were computed from the rows instead, so a step may overwrite a"
        " newer value or restore a deleted row. Iterate over the rows and transform them in the"
        " body.",
        "cell A { memory { s: Map<String, Map> } on f() {"
        ' each 100 row in s.values |> map(r => with(r, "n", 0)) { s.set(row.id, row) } } }',
        "cell A { memory { s: Map<String, Map> } on f() {"
        ' each 100 row in s.values { s.set(row.id, with(row, "n", 0)) } } }',
    ),
    CodeInfo(
        "E270",
        "Manifest cannot be read",
        "The soma.toml next to the program is not valid TOML, is not UTF-8, is too large, or is"
        " not readable.",
        "",
        "",
    ),
    CodeInfo(
        "E271",
        "Wrong value type in the manifest",
        "A key in soma.toml has a value of the wrong type. Use the type that the message names.",
        "",
        "",
    ),
    CodeInfo(
        "W271",
        "Package has no name",
        "soma.toml has no `name` in `[package]`, so the name of the source file is used. Add"
        " `name` to choose another.",
        "",
        "",
    ),
    CodeInfo(
        "W272",
        "Unknown key in the manifest",
        "soma.toml has an unknown section or key, which is ignored. Correct its spelling or remove"
        " it.",
        "",
        "",
    ),
    CodeInfo(
        "W273",
        "Manifest value exceeds its limit",
        "A value in soma.toml is above its maximum, so the maximum is used instead. `keep` in"
        " `[history]` can be at most 1,000.",
        "",
        "",
    ),
    CodeInfo(
        "E280",
        "Syntax error in a property",
        "A formula in `ctl`, or a transition in `fair`, in the `[verify]` section of soma.toml"
        " cannot be parsed. Formulas consist of `EX EF EG AX AF AG`, `E[a U b]`, `A[a U b]`, `! &"
        ' | ->` and state names. A transition is written `"running -> completed"`.',
        "",
        "",
    ),
    CodeInfo(
        "E281",
        "Unknown key in `[verify]`",
        "A misspelled key would silently leave its property unchecked. The valid keys are"
        " `deadlock_free`, `eventually`, `never`, `always`, `after`, `final`, `fair` and `ctl`."
        " Any other section must be named after one of the program's state machines.",
        "",
        "",
    ),
    CodeInfo(
        "W282",
        "Unknown state in a property",
        "A property in `[verify]` names a state that the state machine does not have. Correct the"
        " name. If the program has several state machines, use `[verify.MACHINE]` for properties"
        " of just one.",
        "",
        "",
    ),
    CodeInfo(
        "W283",
        "Vacuous property",
        "The condition before `->`, or the starting state of an `after`, is never reached, so the"
        " property holds whatever it requires. This is also reported if the program has no state"
        " machine, or if its states are lost on restart, so that the property does not hold across"
        " restarts.",
        "",
        "",
    ),
    CodeInfo(
        "N284",
        "Transition may be rejected",
        "The target of a `transition` is computed, is not a state of the state machine, or has no"
        " transition from the state that the handler expects the entity to be in. Undeclared"
        " transitions are rejected at run time.",
        "",
        "",
    ),
    CodeInfo(
        "N285",
        "Entity may get stuck in a state",
        "Only the completion of a job leads out of this state. An entity can get stuck if it"
        " enters the state without such a job, if the job fails permanently, or if the handler for"
        " its outcome makes the transition only conditionally. For a job `charge`, handle failure"
        " in `charge_failed`, or retry indefinitely with `tries forever`.",
        "",
        "",
    ),
    CodeInfo(
        "A301",
        "Unknown name in an interpolation",
        "An interpolation uses a name that is not in scope, so it is left as literal text. That is"
        " correct in a template for `render`. Otherwise, define the variable or correct the name.",
        'cell A { on f(name: String) { "Hello {friend}" } }',
        'cell A { on f(name: String) { "Hello {name}" } }',
    ),
    CodeInfo(
        "A302",
        "Interpolation is not a valid expression",
        "The text between the braces cannot be parsed as an expression, so it is left as literal"
        " text. Correct the expression if you meant to interpolate it.",
        'cell A { on f(n: Int) { "{n +}" } }',
        'cell A { on f(n: Int) { "{n + 1}" } }',
    ),
    CodeInfo(
        "A303",
        "Truncating division",
        "A statement of the form `x = x / e` truncates the quotient of two Ints. Everywhere else,"
        " `7 / 2` is 3.5. Use `idiv` to make the truncation explicit.",
        "cell A { on f(n: Int) { let x = n x = x / 2 x } }",
        "cell A { on f(n: Int) { let x = n x = idiv(x, 2) x } }",
    ),
    CodeInfo(
        "A304",
        "Handler has the name of a builtin",
        "Calls in Soma code resolve to the builtin, so the handler can be called only from outside"
        " or with `delegate`. Rename the handler.",
        "cell A { on list() { 1 } }",
        "cell A { on orders() { 1 } }",
    ),
    CodeInfo(
        "A305",
        "Unsupported function",
        "Model calls, linear algebra and risk functions are accepted by the parser and the"
        " checker, but are not implemented. Calling one raises a run-time error that names its"
        " family.",
        'cell A { on f() { think("hello") } }',
        "cell A { on f() { 1 } }",
    ),
    CodeInfo(
        "A307",
        "Invariant is not a condition",
        "Only `false` violates an invariant, so one that evaluates to a number, a string or a list"
        " always holds. Write a comparison.",
        "cell A { memory { s: Map<String, Int> invariant s.len - 3 } }",
        "cell A { memory { s: Map<String, Int> invariant s.len <= 3 } }",
    ),
    CodeInfo(
        "A308",
        "Unknown variant in a pattern",
        "A pattern names a variant that no `cell type` declares, so it never matches. Correct the"
        " name or declare the variant.",
        "cell A { on f(v: T) { match v { Redd -> 1 _ -> 2 } } }",
        "cell type T { variants { Red } } cell A { on f(v: T) { match v { Red -> 1 _ -> 2 } } }",
    ),
    CodeInfo(
        "A309",
        "Duplicate handler",
        "A cell defines two handlers with the same name, and only the last one is used. Rename or"
        " remove one of them.",
        "cell A { on f() { 1 } on f() { 2 } }",
        "cell A { on f() { 1 } on g() { 2 } }",
    ),
    CodeInfo(
        "A310",
        "`with` ignores extra pairs",
        "For compatibility, a statement of the form `m = m |> with(k, v, …)` stores only the first"
        " pair. Every other form stores all pairs, so write `m = with(m, k, v, …)`.",
        'cell A { on f(m: Map) { m = m |> with("a", 1, "b", 2) m } }',
        'cell A { on f(m: Map) { m = with(m, "a", 1, "b", 2) m } }',
    ),
    CodeInfo(
        "A311",
        "External effect in a transaction that may be retried",
        "A transaction on the memory of a `consistency: strong` cell is retried when it conflicts"
        " with one on another node. Its writes are discarded, but its external effects"
        " (`http_post`, `http_request`, `ws_send`, `subscribe`, `write_file`, `write_csv`) are not"
        " undone and are repeated. `http_get` is assumed to be read-only. Move the effect to an"
        " `[outside]` handler and enqueue it with `later`: the job runs after the commit and has"
        " an idempotency key. Emitted signals are always sent after the commit.",
        "cell Shop { memory { sold: Map<String, Int> [persistent] }"
        " scale { replicas: 3 consistency: strong }"
        ' on buy(id: String) { sold.set(id, 1) http_post("http://bank.example/", id) } }',
        "cell Shop { memory { sold: Map<String, Int> [persistent] }"
        " scale { replicas: 3 consistency: strong }"
        " on buy(id: String) { sold.set(id, 1) later pay(id) }"
        ' on pay(id: String) [outside] { http_post("http://bank.example/", map("id", id, "key",'
        " call_key())) } }",
    ),
    CodeInfo(
        "A313",
        "Misspelled name inside `try`",
        "An undefined name inside `try` closely resembles a known one. `try` would catch the"
        " resulting error every time and hide the mistake. Correct the spelling.",
        "cell A { on f(total: Int) { try { totl + 1 } } }",
        "cell A { on f(total: Int) { try { total + 1 } } }",
    ),
    CodeInfo(
        "A348",
        "Ambiguous `!` after `require`",
        "After `require`, `!` negates the whole condition, not just the next operand as it does"
        " elsewhere. So `require !a && b` passes when `a` is true and `b` is false. Add"
        " parentheses to make the meaning explicit.",
        'cell A { on f(banned: Bool, locked: Bool) { require !banned && !locked else "no" } }',
        'cell A { on f(banned: Bool, locked: Bool) { require (!banned) && !locked else "no" } }',
    ),
    CodeInfo(
        "A340",
        "Brackets that are not an index",
        "An index is one value in brackets. Because statements need no separator, `grid[1, 2]` is"
        " parsed as `grid` followed by the unused List `[1, 2]`.",
        "cell A { on f(grid: List) { grid[1, 2] } }",
        "cell A { on f(grid: List) { grid[1][2] } }",
    ),
    CodeInfo(
        "A349",
        "Ambiguous name",
        "Several other cells define this handler or slot, and the first in the order of cells and"
        " imports is used. Qualify the call with its cell. With an edition, this is an error.",
        "cell A { on f() { 1 } }\ncell B { on f() { 2 } }\ncell C { on g() { f() } }",
        "cell A { on f() { 1 } }\ncell B { on f() { 2 } }\ncell C { on g() { B.f() } }",
    ),
    CodeInfo(
        "A352",
        "Invariant fails for a missing key",
        "An invariant also runs after a delete, and after a write to another slot of its block. If"
        " it then fails with an error, it passes, or with an edition rejects the write.",
        "cell A { memory { n: Map<String, Int> invariant n.get(_key) >= 0 } }",
        "cell A { memory { n: Map<String, Int> invariant (n.get(_key) ?? 0) >= 0 } }",
    ),
    CodeInfo(
        "A341",
        "Misspelled field",
        "The value's type has no field of this name, so reading it returns `()` or fails. Field"
        " names in strings, as in `sort_by`, are checked too. Correct the spelling, or declare the"
        " field. With an edition, this is an error.",
        "cell type Order { state: String }\ncell A { on f(o: Order) { o.sate } }",
        "cell type Order { state: String }\ncell A { on f(o: Order) { o.state } }",
    ),
    CodeInfo(
        "A342",
        "Operator or call used as in another language",
        "In Soma, strings have no `%` operator, `+` joins a string only to another string, `range`"
        " takes both bounds, `!` takes a Bool, `||` returns a Bool, a List has no `size` field,"
        " and `push` does not modify its argument. As written, the handler fails or continues with"
        " an unintended value.",
        'cell A { on f(n: Int) { "%d left" % n } }',
        'cell A { on f(n: Int) { "{n} left" } }',
    ),
    CodeInfo(
        "A343",
        "Syntax from another language",
        "`//` starts a comment, even after a number, and `$` before an interpolation is a literal"
        " dollar sign. If that is what you meant, write the comment in words, or put the `$` in a"
        " separate string.",
        'cell A { on f(name: String) { "Hello ${name}" } }',
        'cell A { on f(name: String) { "Hello {name}" } }',
    ),
    CodeInfo(
        "A314",
        "Unauthenticated handler has side effects",
        "Some handlers in the program require authentication, but anyone can call this one, and it"
        " may have side effects. Add `[user]`, `[role(…)]` or `[signed(…)]`, or `[public]` if it"
        " is meant to be open. These annotations do not restrict calls from other handlers, timers"
        " or tests.",
        "cell A { memory { s: Map<String, Int> } on add(k: String) [user] { s.set(k, 1) }"
        " on clear(k: String) { s.delete(k) } }",
        "cell A { memory { s: Map<String, Int> } on add(k: String) [user] { s.set(k, 1) }"
        " on clear(k: String) [role(admin)] { s.delete(k) } }",
    ),
)
