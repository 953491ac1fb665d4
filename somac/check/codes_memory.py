"""Diagnostic codes for slot properties, cell structure, `scale` and memory budgets."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "W101",
        "Unknown property",
        "A slot has a property that is neither built in nor defined by a `cell property`, so it"
        " has no effect. Define the property or remove it.",
        "cell A { memory { s: Map<String, Int> [sticky] } }",
        "cell property sticky { } cell A { memory { s: Map<String, Int> [sticky] } }",
    ),
    CodeInfo(
        "A113",
        "Decimal is only documentation",
        "`Decimal` is the exact type in a program that has an edition or calls `decimal`. In other"
        " programs it is an unknown name, as it was in earlier versions, so such a parameter"
        " receives a Float.",
        "cell A { on twice(price: Decimal) { price * 2 } }",
        "cell A { on twice(price: Decimal) { price * decimal(2) } }",
    ),
    CodeInfo(
        "E113",
        "Inexact default of a Decimal",
        "A default is a literal, and `1.5` is a Float, which cannot be mixed with Decimals.",
        "cell A { on f(fee: Decimal = 1.5) { decimal(2) * fee } }",
        "cell A { on f(fee: Decimal?) { 2 * (fee ?? decimal(1.5)) } }",
    ),
    CodeInfo(
        "E107",
        "Invalid component of a tuple key",
        "Each component of a tuple key is an `Int` or a `String`.",
        "cell A { memory { s: Map<(Int, Float), Int> } }",
        "cell A { memory { s: Map<(Int, String), Int> } }",
    ),
    CodeInfo(
        "E114",
        "Enforced rule with an effect",
        "An `[enforced]` rule is checked when a transaction writes what it reads. It must therefore"
        " depend on slots and states alone, not on the clock, random numbers or other systems, and"
        " must change nothing.",
        'cell A { memory { s: Map<String, Int> } rule "r" [enforced] (s.get(_id) ?? 0) < now() }',
        'cell A { memory { s: Map<String, Int> } rule "r" [enforced] (s.get(_id) ?? 0) < 100 }',
    ),
    CodeInfo(
        "E115",
        "Enforced rule with an unsupported use of `_id`",
        "An `[enforced]` rule is checked for the ids that a write can affect. These are known if"
        " `_id` is a key, is compared with a field to select rows of a slot, or is passed to a"
        " handler that does the same.",
        'cell A { memory { s: Map<String, Int> } rule "r" [enforced] !s.has("x{_id}") }',
        'cell A { memory { s: Map<String, Int> } rule "r" [enforced]'
        ' s.keys |> all(k => !starts_with(k, "x")) }',
    ),
    CodeInfo(
        "E116",
        "Enforced rule over data that changes without a check",
        "Rejecting transactions cannot keep a rule if its data also changes in other ways: rows"
        " expire or are evicted, a restart loses a part of it, or other nodes write it"
        " independently.",
        'cell A { memory { s: Map<String, Int> [ttl(1h)] } rule "r" [enforced] s.len != 1 }',
        'cell A { memory { s: Map<String, Int> } rule "r" [enforced] s.len != 1 }',
    ),
    CodeInfo(
        "W108",
        "Unique cannot be enforced",
        "Under `eventual` and `causal` consistency, each node accepts writes without waiting for"
        " the others, so two nodes could store the same value. `unique` has no effect there. Move"
        " the slot into a `strong` cell, or make the value the slot's key.",
        "cell A { memory { s: Map<String, Map> [persistent, unique(email)] }"
        " scale { replicas: 3, consistency: eventual } }",
        "cell A { memory { s: Map<String, Map> [persistent, unique(email)] }"
        " scale { replicas: 3, consistency: strong } }",
    ),
    CodeInfo(
        "W109",
        "Unknown field in unique",
        "`unique` names a field that the slot's rows do not have, so it never rejects a write.",
        "cell type User { email: String }"
        " cell A { memory { s: Map<String, User> [unique(emial)] } }",
        "cell type User { email: String }"
        " cell A { memory { s: Map<String, User> [unique(email)] } }",
    ),
    CodeInfo(
        "E101",
        "Contradictory properties",
        "Two properties of a slot are mutually exclusive: one declares that it contradicts the"
        " other, or both are in the same mutex group (durability, consistency, mutability). Remove"
        " one of them.",
        "cell A { memory { s: Map<String, Int> [persistent, ephemeral] } }",
        "cell A { memory { s: Map<String, Int> [persistent] } }",
    ),
    CodeInfo(
        "E102",
        "Contradictory implied property",
        "A property implies another (`immutable` implies `consistent`; `retain` and `replicated`"
        " imply `persistent`), which contradicts a property declared on the slot. Remove one of"
        " the two declared properties.",
        "cell A { memory { s: Map<String, Int> [ephemeral, replicated(3)] } }",
        "cell A { memory { s: Map<String, Int> [persistent, replicated(3)] } }",
    ),
    CodeInfo(
        "N102",
        "Implied property added",
        "A property implies another that the slot does not declare, so the compiler adds it."
        " Declare it to make the slot's behavior explicit.",
        "cell A { memory { s: Map<String, Int> [immutable] } }",
        "cell A { memory { s: Map<String, Int> [immutable, consistent] } }",
    ),
    CodeInfo(
        "E103",
        "Missing required property",
        "A property depends on another that the slot lacks. For example, `evict` selects the entry"
        " to remove when a slot is full, and needs `capacity` to define when that is. Add the"
        " missing property.",
        "cell A { memory { s: Map<String, Int> [evict(lru)] } }",
        "cell A { memory { s: Map<String, Int> [evict(lru), capacity(100)] } }",
    ),
    CodeInfo(
        "E104",
        "`ttl` is shorter than `retain`",
        "`ttl` deletes an entry after a duration, while `retain` promises to keep it for a"
        " duration. Make `ttl` at least as long as `retain`.",
        "cell A { memory { s: Map<String, Int> [persistent, ttl(30d), retain(7years)] } }",
        "cell A { memory { s: Map<String, Int> [persistent, ttl(30d), retain(7d)] } }",
    ),
    CodeInfo(
        "E105",
        "Misspelled property",
        "A word in brackets closely resembles a slot property or an annotation of a state machine,"
        " handler or tool. As written it would have no effect: a `[persistant]` slot would lose"
        " its data on restart. Correct the spelling.",
        "cell A { memory { s: Map<String, Int> [persistant] } }",
        "cell A { memory { s: Map<String, Int> [persistent] } }",
    ),
    CodeInfo(
        "E106",
        "Invalid property argument",
        "`ttl` and `retain` take a duration, `capacity` and the `max_…` properties take a number,"
        " and `evict` takes `lru`, `lfu`, `fifo` or `random`. Any other argument would be ignored"
        " or misinterpreted.",
        "cell A { memory { s: Map<String, Int> [capacity(100), evict(fifoo)] } }",
        "cell A { memory { s: Map<String, Int> [capacity(100), evict(fifo)] } }",
    ),
    CodeInfo(
        "A107",
        "Unknown annotation",
        "A state machine accepts `max_instances`; a handler accepts `native`, `record`,"
        " `deterministic`, `outside`, `user`, `role`, `signed` and `public`, and a Python handler"
        " also `python`, `pure`, `process` and `timeout`; a tool accepts `capability`. Unknown"
        " annotations have no effect and can be removed.",
        "cell A { on f() [fast] { 1 } }",
        "cell A { on f() { 1 } }",
    ),
    CodeInfo(
        "E108",
        "Missing or unexpected annotation arguments",
        "`[role(admin)]` and `[signed(github)]` must name the roles or senders that may call the"
        " handler. `[user]` admits every authenticated user and takes no arguments. `timeout` on a"
        " Python handler needs a duration, as in `timeout(10s)`.",
        "cell A { on refund(id: String) [role] { id } }",
        "cell A { on refund(id: String) [role(admin)] { id } }",
    ),
    CodeInfo(
        "E109",
        "Webhook is not configured",
        "Requests to a `[signed(name)]` handler are verified with the secret named in the"
        " `[webhooks.name]` section of soma.toml. Without that section no signature could be"
        " valid. Add the section.",
        "cell A { on paid(event: Map) [signed(stripe)] { event } }",
        "cell A { on paid(event: Map) [user] { event } }",
    ),
    CodeInfo(
        "E110",
        "Duplicate slot",
        "A cell declares two slots with the same name. Rename or remove one of them.",
        "cell A { memory { s: Map<String, Int> s: List<Int> } }",
        "cell A { memory { s: Map<String, Int> t: List<Int> } }",
    ),
    CodeInfo(
        "E111",
        "Duplicate signal",
        "A face declares the same `signal` or `await` twice. Remove one of the declarations.",
        "cell A { face { signal f(x: Int) signal f(x: Int) } on f(x: Int) { x } }",
        "cell A { face { signal f(x: Int) } on f(x: Int) { x } }",
    ),
    CodeInfo(
        "E112",
        "Duplicate cell",
        "Two cells in one `interior` have the same name. Rename one of them.",
        "cell A { interior { cell B { } cell B { } } }",
        "cell A { interior { cell B { } cell C { } } }",
    ),
    CodeInfo(
        "E160",
        "Shard is not a slot",
        "`scale { shard: s }` names the slots whose keys are distributed. Each must"
        " be a slot of the same cell.",
        "cell A { memory { jobs: Map<String, Int> [persistent] }"
        " scale { replicas: 3 shard: job } }",
        "cell A { memory { jobs: Map<String, Int> [persistent] }"
        " scale { replicas: 3 shard: jobs } }",
    ),
    CodeInfo(
        "E161",
        "Ephemeral shard under strong consistency",
        "`consistency: strong` guarantees that no acknowledged write is lost, but an `ephemeral`"
        " slot loses its data on restart. Make the slot `persistent`.",
        "cell A { memory { s: Map<String, Int> [ephemeral] }"
        " scale { replicas: 3 shard: s consistency: strong } }",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " scale { replicas: 3 shard: s consistency: strong } }",
    ),
    CodeInfo(
        "E162",
        "Local slot cannot be sharded",
        "A `local` slot stays on its node, while a sharded slot is distributed across all nodes."
        " Remove `local` or shard another slot.",
        "cell A { memory { s: Map<String, Int> [local] }"
        " scale { replicas: 3 shard: s consistency: eventual } }",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " scale { replicas: 3 shard: s consistency: eventual } }",
    ),
    CodeInfo(
        "E163",
        "Shard with a single replica",
        "With `replicas: 1` there are no other nodes to distribute a slot across. Increase"
        " `replicas` or remove `shard`.",
        "cell A { memory { s: Map<String, Int> [persistent] } scale { replicas: 1 shard: s } }",
        "cell A { memory { s: Map<String, Int> [persistent] } scale { replicas: 3 shard: s } }",
    ),
    CodeInfo(
        "W164",
        "Consistent slot under eventual consistency",
        "The sharded slot is declared `consistent`, but the `scale` section replicates it"
        " asynchronously, so a read just after a write may return the old value. Use `consistency:"
        " strong` or remove `consistent`.",
        "cell A { memory { s: Map<String, Int> [persistent, consistent] }"
        " scale { replicas: 3 shard: s consistency: eventual } }",
        "cell A { memory { s: Map<String, Int> [persistent, consistent] }"
        " scale { replicas: 3 shard: s consistency: strong } }",
    ),
    CodeInfo(
        "E165",
        "Invalid memory size",
        "`memory` in a `scale` section must be an integer followed by Ki, Mi, Gi or Ti (powers of"
        " 1024), K, M, G or T (powers of 1000), or B.",
        'cell A { scale { replicas: 2 memory: "8GB" } }',
        'cell A { scale { replicas: 2 memory: "8Gi" } }',
    ),
    CodeInfo(
        "A166",
        "Shard under strong consistency",
        "Strong memory is sharded only over several PostgreSQL databases. With the embedded engine"
        " or etcd, every node stores all of it and applies every write, so more nodes add fault"
        " tolerance but no capacity. If you deploy on PostgreSQL, there is nothing to change.",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " scale { replicas: 3 shard: s consistency: strong } }",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " scale { replicas: 3 consistency: strong } }",
    ),
    CodeInfo(
        "W167",
        "Reference slot without effect",
        "Every database holds all rows of a `[reference]` slot. It must be a shared Map that"
        " `shard` does not name, without `capacity` or `evict`. With an edition, this is an error.",
        "cell A { memory { s: Map<String, Int> [persistent, reference, capacity(9)] } }",
        "cell A { memory { s: Map<String, Int> [persistent, reference] } }",
    ),
    CodeInfo(
        "E168",
        "Handler does not stay on one shard",
        "A `[single_shard]` handler must use one database, whatever its arguments are. That"
        " includes the handlers, guards and invariants that it runs. `soma explain app.cell` shows"
        " the shards of every handler.",
        "cell A { memory { s: Map<Int, Int> [persistent] } scale { replicas: 3 shard: s }"
        " on copy(a: Int, b: Int) [single_shard] { s.set(b, s.get(a) ?? 0) } }",
        "cell A { memory { s: Map<(Int, Int), Int> [persistent] } scale { replicas: 3 shard: s }"
        " on copy(w: Int, a: Int, b: Int) [single_shard] { s.set((w, b), s.get((w, a)) ?? 0) } }",
    ),
    CodeInfo(
        "E195",
        "Memory budget exceeded",
        "The slots at full capacity, the largest handler, the state machines and the runtime"
        " together need more memory than the `scale` section declares. Limit the slots with"
        " `capacity` or raise `memory`.",
        'cell A { memory { s: Map<String, Int> } scale { replicas: 2 memory: "32Mi" } }',
        "cell A { memory { s: Map<String, Int> [capacity(100)] }"
        ' scale { replicas: 2 memory: "32Mi" } }',
    ),
    CodeInfo(
        "W196",
        "Memory budget cannot be proved",
        "A handler calls a builtin whose result is unbounded in size, so only part of the peak"
        " memory use is known. Avoid that call if you need the proof.",
        'cell A { scale { replicas: 2 memory: "64Mi" } on f(x: Map) { to_json(x) } }',
        'cell A { scale { replicas: 2 memory: "64Mi" } on f(x: Map) { x } }',
    ),
    CodeInfo(
        "N197",
        "Memory budget proved",
        "The cell's peak memory use is within the budget in its `scale` section. No action is"
        " needed.",
        'cell A { scale { replicas: 2 memory: "64Mi" } on f(x: Int) { x } }',
        "cell A { scale { replicas: 2 } on f(x: Int) { x } }",
    ),
    CodeInfo(
        "A360",
        "Comparison cannot use an index",
        "An index serves only the comparisons at the start of a lambda. A condition that precedes"
        " them must be evaluated for every row, because it could raise an error for any of them."
        " Put the comparisons first.",
        "cell A { memory { s: Map<String, Map> } on fits(x: Map) { x.n > 1 }"
        " on f(c: String) { s.values |> filter(x => fits(x) && x.c == c) } }",
        "cell A { memory { s: Map<String, Map> } on fits(x: Map) { x.n > 1 }"
        " on f(c: String) { s.values |> filter(x => x.c == c && fits(x)) } }",
    ),
)
