"""Diagnostic codes for names, calls, `[native]` handlers, the manifest and general advice."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E201",
        "Undefined variable",
        "A name is bound nowhere in the handler: it is no parameter, no `let`, no loop or pattern"
        " variable and no unit variant. Cells, slots, handlers and builtins are no values. A guard"
        " and an effect see `_id`, `_from` and `_to`, an invariant `_slot_len`, `_slot_name` and"
        " `_key`.",
        "cell A { on f(total: Int) { totl + 1 } }",
        "cell A { on f(total: Int) { total + 1 } }",
    ),
    CodeInfo(
        "E202",
        "Undefined function",
        "A call names neither a builtin nor a handler of any cell nor a variable.",
        "cell A { on f(xs: List) { lenght(xs) } }",
        "cell A { on f(xs: List) { len(xs) } }",
    ),
    CodeInfo(
        "E203",
        "Wrong number of arguments",
        "A handler, a builtin, a method or an operation of a slot is called with another number of"
        " arguments than it takes. Those at the end may be left out that are `name: Type?` or have"
        " a default. What a builtin does not take would be left out at run time.",
        "cell A { on add(a: Int, b: Int) { a + b } on f() { add(1) } }",
        "cell A { on add(a: Int, b: Int) { a + b } on f() { add(1, 2) } }",
    ),
    CodeInfo(
        "E204",
        "Unknown operation or method",
        "Slots know `get set delete has append len keys values list backend` and their other"
        " names; ordinary values know `get has keys values len split`. Functions are no methods:"
        " `xs |> push(1)`.",
        'cell A { memory { s: Map<String, Int> } on f() { s.gett("a") } }',
        'cell A { memory { s: Map<String, Int> } on f() { s.get("a") } }',
    ),
    CodeInfo(
        "E205",
        "A variant is built wrongly",
        "A variant with payload needs exactly its payload: `B(1, 2)` for a tuple, `C { x: 1 }` with"
        " all fields for a struct.",
        "cell type T { variants { None_ Some(Int) } } cell A { on f() { Some(1, 2) } }",
        "cell type T { variants { None_ Some(Int) } } cell A { on f() { Some(1) } }",
    ),
    CodeInfo(
        "E206",
        "The right of a pipe is no call",
        "A pipe hands its left side to a function: the right side is `name` or `name(…)`.",
        "cell A { on f(x: Int) { x |> (y => y + 1) } }",
        "cell A { on inc(y: Int) { y + 1 } on f(x: Int) { x |> inc } }",
    ),
    CodeInfo(
        "E207",
        "Delegating to nobody",
        'delegate("Cell", "handler", …) names a cell or a handler that the program does not have.',
        'cell A { on f() { delegate("B", "go") } } cell B { on run() { 1 } }',
        'cell A { on f() { delegate("B", "run") } } cell B { on run() { 1 } }',
    ),
    CodeInfo(
        "E208",
        "A misspelt name in a string",
        "A hole with an unknown name stays literal text, and this one is almost a known name. The"
        " text is left alone in a program that fills templates with `render`, and behind a `$`.",
        'cell A { on f(name: String) { "Hello {nmae}" } }',
        'cell A { on f(name: String) { "Hello {name}" } }',
    ),
    CodeInfo(
        "E210",
        "Outside of a loop",
        "`break` and `continue` act on the innermost loop, and there is none.",
        "cell A { on f() { break } }",
        "cell A { on f() { while true { break } } }",
    ),
    CodeInfo(
        "E220",
        "A native handler does more than numbers",
        "A handler marked [native] may use arithmetic, comparisons, logic, variables, loops over"
        " `range`, other native handlers of its cell and the native builtins.",
        'cell A { on f(n: Int) [native] { print("n") } }',
        "cell A { on f(n: Int) [native] { n * 2 } }",
    ),
    CodeInfo(
        "E221",
        "An `each` that cannot end its transaction",
        "`each 1000 row in rows { … }` commits what its handler has written, and then each 1000"
        " items. So it can stand only where the handler has nothing else under way: directly in the"
        " body of a handler, an `every` or an `after`, or in a branch of the `if` or `match` that"
        " is the last statement there. Loops, lambdas, `try`, guards, effects, invariants and"
        " another `each` are no such places.",
        "cell A { memory { s: Map<String, Int> } on f(days: List) { for rows in days {"
        " each 100 row in rows { s.set(row.id, row.n) } } } }",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 100 row in rows { s.set(row.id, row.n) } } }",
    ),
    CodeInfo(
        "E222",
        "A step that cannot run again",
        "A step of an `each` that meets a conflict runs again, alone, and the steps before it are"
        " committed. So its body reads the variables of the handler and assigns to none, and"
        " `return`, `break` and `?` cannot leave it. `continue` goes on with the next item; an"
        " error, of `require` for instance, undoes the step and ends the handler.",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) { let sum = 0"
        " each 100 row in rows { s.set(row.id, row.n) sum += row.n } sum } }",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 100 row in rows { s.set(row.id, row.n) } sum_by(rows, row => row.n) } }",
    ),
    CodeInfo(
        "E223",
        "A handler with `each` is called by another",
        "What a handler calls takes part in its transaction. A handler with an `each` is several"
        " transactions: it would commit half of what its caller does. It can be called from"
        " outside (HTTP, the command line, the bus, Python) and by assertions of test cells, which"
        " see all its steps as one.",
        "cell A { memory { s: Map<String, Int> } on put(rows: List) {"
        " each 100 row in rows { s.set(row.id, row.n) } } on f(rows: List) { put(rows) } }",
        "cell A { memory { s: Map<String, Int> } on store(row: Map) { s.set(row.id, row.n) }"
        " on f(rows: List) { each 100 row in rows { store(row) } } }",
    ),
    CodeInfo(
        "E224",
        "An `each` without items",
        "The number behind `each` says how many items one transaction takes: at least one.",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 0 row in rows { s.set(row.id, row.n) } } }",
        "cell A { memory { s: Map<String, Int> } on f(rows: List) {"
        " each 1000 row in rows { s.set(row.id, row.n) } } }",
    ),
    CodeInfo(
        "E270",
        "The manifest cannot be read",
        "soma.toml beside the program is not valid TOML, not UTF-8, too large or not readable.",
        "",
        "",
    ),
    CodeInfo(
        "E271",
        "A value of a wrong type in the manifest",
        "A key of soma.toml has a value of another type than it needs.",
        "",
        "",
    ),
    CodeInfo(
        "W271",
        "The package has no name",
        "soma.toml has no `name` under [package]; the name of the source file stands in.",
        "",
        "",
    ),
    CodeInfo(
        "W272",
        "Unknown key in the manifest",
        "soma.toml has a section or a key that nothing reads.",
        "",
        "",
    ),
    CodeInfo(
        "W273",
        "A value in the manifest exceeds its limit",
        "The limit applies instead: `keep` in [history] is at most 1,000.",
        "",
        "",
    ),
    CodeInfo(
        "E280",
        "A property that cannot be read",
        "A formula under `ctl`, or an arrow under `fair`, in [verify] of soma.toml has a mistake."
        " Formulas use EX EF EG AX AF AG, E[a U b], A[a U b], ! & | -> and names of states; arrows"
        ' look like "running -> completed".',
        "",
        "",
    ),
    CodeInfo(
        "E281",
        "Unknown key under [verify]",
        "A misspelt key would silently prove nothing. The keys are deadlock_free, eventually,"
        " never, always, after, final, fair and ctl; any other section is named after a state"
        " machine of the program.",
        "",
        "",
    ),
    CodeInfo(
        "W282",
        "Unknown state in a property",
        "A property of [verify] names a state that the state machine does not have. With several"
        " machines, [verify.MACHINE] speaks of one of them.",
        "",
        "",
    ),
    CodeInfo(
        "W283",
        "A property that says nothing",
        "What stands before `->`, or the state that an `after` begins with, is never reached, so"
        " that the property holds whatever it demands. Or the program has no state machine, or one"
        " whose states are gone at a restart, and with them what the property says.",
        "",
        "",
    ),
    CodeInfo(
        "N284",
        "A doubtful transition",
        "The target of a `transition` is computed, is no state of the machine, or no arrow leads to"
        " it from where the handler says that the instance is. The runtime refuses what no arrow"
        " allows.",
        "",
        "",
    ),
    CodeInfo(
        "N285",
        "Nothing may ever lead an instance on",
        "Only the end of a stored call leads on from this state. An instance came there without"
        " such a call; or the call may end without a transition, since it fails for good"
        " (`charge_failed` would hear of that, and `tries forever` never gives up), or because a"
        " handler that is told moves the instance under a condition only.",
        "",
        "",
    ),
    CodeInfo(
        "A301",
        "A hole stays literal text",
        "A hole in a string uses a name that is unknown where the string stands. The text stays as"
        " it is, which is what `render` needs, and a forgotten variable does not.",
        'cell A { on f(name: String) { "Hello {friend}" } }',
        'cell A { on f(name: String) { "Hello {name}" } }',
    ),
    CodeInfo(
        "A302",
        "A hole is no expression",
        "The text between braces cannot be parsed as an expression. It stays as it is.",
        'cell A { on f(n: Int) { "{n +}" } }',
        'cell A { on f(n: Int) { "{n + 1}" } }',
    ),
    CodeInfo(
        "A303",
        "This division truncates",
        "In a statement of the shape `x = x / e` with Ints, the quotient is truncated, unlike"
        " everywhere else, where 7 / 2 is 3.5. `idiv` says what is meant.",
        "cell A { on f(n: Int) { let x = n x = x / 2 x } }",
        "cell A { on f(n: Int) { let x = n x = idiv(x, 2) x } }",
    ),
    CodeInfo(
        "A304",
        "A handler has a builtin's name",
        "Calls in Soma code reach the builtin; the handler is reached from outside and by"
        " `delegate` only.",
        "cell A { on list() { 1 } }",
        "cell A { on orders() { 1 } }",
    ),
    CodeInfo(
        "A305",
        "This function is not part of Soma",
        "Model calls, linear algebra and risk functions parse and check; a call is a run-time error"
        " that names the family.",
        'cell A { on f() { think("hello") } }',
        "cell A { on f() { 1 } }",
    ),
    CodeInfo(
        "A307",
        "An invariant that guards nothing",
        "Only `false` breaks an invariant. One that gives a number, a text or a list holds whatever"
        " is stored.",
        "cell A { memory { s: Map<String, Int> invariant s.len - 3 } }",
        "cell A { memory { s: Map<String, Int> invariant s.len <= 3 } }",
    ),
    CodeInfo(
        "A308",
        "A pattern of an unknown variant",
        "A pattern names a variant that no `cell type` declares; it never matches.",
        "cell A { on f(v: T) { match v { Redd -> 1 _ -> 2 } } }",
        "cell type T { variants { Red } } cell A { on f(v: T) { match v { Red -> 1 _ -> 2 } } }",
    ),
    CodeInfo(
        "A309",
        "Duplicate handler",
        "A cell defines two handlers of one name: the last one wins.",
        "cell A { on f() { 1 } on f() { 2 } }",
        "cell A { on f() { 1 } on g() { 2 } }",
    ),
    CodeInfo(
        "A310",
        "Pairs that are not stored",
        "A statement of the shape `m = m |> with(k, v, …)` stores the first pair only, as it always"
        " has. Every other form of `with` stores them all.",
        'cell A { on f(m: Map) { m = m |> with("a", 1, "b", 2) m } }',
        'cell A { on f(m: Map) { m = with(m, "a", 1, "b", 2) m } }',
    ),
    CodeInfo(
        "A311",
        "An outside effect before the commit",
        "A transaction on the memory of a `consistency: strong` cell runs again when another node"
        " was first. What it wrote is discarded; what it has sent or stored outside of the program"
        " (http_post, http_request, ws_send, subscribe, write_file, write_csv) stays, and is done"
        " again. http_get is taken to only read. Have it done after the commit: an `[outside]`"
        " handler that `later` calls runs then, and has a key by which the receiver knows a"
        " repetition. What is emitted leaves after the commit anyway.",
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
        "A misspelt name inside try",
        "A name inside `try` means nothing and is almost a known one. `try` catches the error every"
        " time, so that nobody sees it.",
        "cell A { on f(total: Int) { try { totl + 1 } } }",
        "cell A { on f(total: Int) { try { total + 1 } } }",
    ),
    CodeInfo(
        "A348",
        "`require !a && b`",
        "Behind `require`, `!` denies all that follows, and not its nearest neighbour as everywhere"
        " else: this passes when `a` holds and `b` does not. Brackets say what is meant.",
        'cell A { on f(banned: Bool, locked: Bool) { require !banned && !locked else "no" } }',
        'cell A { on f(banned: Bool, locked: Bool) { require (!banned) && !locked else "no" } }',
    ),
    CodeInfo(
        "A340",
        "Brackets behind a value",
        "There is no indexing. Since statements need no separator, `xs[0]` is `xs`, and then a list"
        " with 0 in it that nobody uses.",
        "cell A { on f(xs: List) { xs[0] } }",
        "cell A { on f(xs: List) { nth(xs, 0) } }",
    ),
    CodeInfo(
        "A341",
        "A misspelt field",
        "The record has no such field, and almost one: reading it gives `()` for ever.",
        "cell type Order { state: String }\ncell A { on f(o: Order) { o.sate } }",
        "cell type Order { state: String }\ncell A { on f(o: Order) { o.state } }",
    ),
    CodeInfo(
        "A342",
        "A call or an operator as in another language",
        "A text has no `%`, `+` joins it to texts only, `range` takes both ends, `!` a truth value,"
        " `||` gives one, a List has no field `size`, and `push` changes none: the handler fails"
        " there, or goes on with another value.",
        'cell A { on f(n: Int) { "%d left" % n } }',
        'cell A { on f(n: Int) { "{n} left" } }',
    ),
    CodeInfo(
        "A343",
        "A sign of another language",
        "`//` begins a comment, also behind a number, and a `$` before a hole is a dollar. If that"
        " is meant, write the comment with words, or put the `$` into a text of its own.",
        'cell A { on f(name: String) { "Hello ${name}" } }',
        'cell A { on f(name: String) { "Hello {name}" } }',
    ),
    CodeInfo(
        "A314",
        "A handler that writes, and is open to everybody",
        "The program asks of some handlers who calls them, and not of this one, which may leave"
        " something behind. Other handlers, timers and tests may call it whatever it says.",
        "cell A { memory { s: Map<String, Int> } on add(k: String) [user] { s.set(k, 1) }"
        " on clear(k: String) { s.delete(k) } }",
        "cell A { memory { s: Map<String, Int> } on add(k: String) [user] { s.set(k, 1) }"
        " on clear(k: String) [role(admin)] { s.delete(k) } }",
    ),
)
