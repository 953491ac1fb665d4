"""A program with one handler for each rule of the shard analysis.

The prefix of a handler's name is its expected verdict. All take two Ints.
"""

SHARDED = """
cell Shop {
    memory {
        rows: Map<Int, Int> [persistent]
        names: Map<String, Int> [persistent]
        stock: Map<(Int, Int), Int> [persistent]
        items: Map<Int, Int> [persistent, reference]
        plain: Map<Int, Int> [persistent]
        cache: Map<Int, Int> [ephemeral, local]
        kept: Map<Int, Int> [persistent, versioned]
        users: Map<Int, Map> [persistent, unique(email)]
        few: Map<Int, Int> [persistent, capacity(1000)]
        recent: Map<Int, Int> [persistent, capacity(1000), evict(lru)]
    }
    memory {
        balances: Map<Int, Int> [persistent]
        invariant (balances.get(_key) ?? 0) >= 0
    }
    memory {
        counted: Map<Int, Int> [persistent]
        invariant _slot_len < 1000
    }
    state order {
        initial: open
        * -> paid { guard { (rows.get(_id) ?? 0) >= 0 } effect { names.set(_id, 1) } }
        * -> audited { effect { rows.set(0, 1) } }
    }
    scale {
        replicas: 3
        shard: rows, names, stock, kept, users, few, recent, balances, counted
    }

    on none_local(a: Int, b: Int) { cache.set(a, b)  next_id() }
    on one_key(a: Int, b: Int) { rows.set(a, (rows.get(a) ?? 0) + b) }
    on one_colocated(a: Int, b: Int) { rows.set(a, 1)  names.set("{a}", 2)  stock.set((a, b), 3) }
    on one_constant(a: Int, b: Int) { rows.set(7, a)  names.set("7", b) }
    on one_computed(a: Int, b: Int) { rows.set(a % 5, 1)  names.set(to_string(a % 5), 1) }
    on one_drawn(a: Int, b: Int) { let id = next_id()  rows.set(id, a)  stock.set((id, 1), b) }
    on one_loop(a: Int, b: Int) { for i in range(0, 5) { let key = (a, i)  stock.set(key, b) } }
    on one_lambda(a: Int, b: Int) { range(0, 5) |> map(i => stock.get((a, i))) }
    on one_prefix(a: Int, b: Int) {
        for key in stock.keys |> filter(k => k[0] == a && k[1] >= b - 9) { stock.set(key, 1) }
        let oldest = stock.keys |> filter(k => k[0] == a) |> first()
        if oldest != () { stock.delete(oldest) }
    }
    on one_branch(a: Int, b: Int) { if a < b { rows.set(a, 1) } else { rows.set(b, 1) } }
    on one_call(a: Int, b: Int) { several_keys(a, a) }
    on one_recursive(a: Int, b: Int) { stock.set((a, b), 1)  if b > 0 { one_recursive(a, b - 1) } }
    on one_reference(a: Int, b: Int) {
        let _ = rows.get(a)
        rows.set(a, items.get(b) ?? len(items.keys))
    }
    on one_reference_first(a: Int, b: Int) { rows.set(a, items.get(b) ?? len(items.keys)) }
    on one_first(a: Int, b: Int) { plain.set(a, b)  plain.len }
    on one_evicting(a: Int, b: Int) { recent.set(a, 1)  recent.set(b, 1) }
    on one_invariant(a: Int, b: Int) { balances.set(a, b) }
    on one_transition(a: Int, b: Int) { transition(a, "paid")  get_status(a) }
    on one_enqueue(a: Int, b: Int) { rows.set(a, 1)  later one_key(a, b) [in 1d] }

    on several_keys(a: Int, b: Int) { rows.set(a, 1)  rows.set(b, 1) }
    on several_reassigned(a: Int, b: Int) { let k = a  rows.set(k, 1)  k = b  rows.set(k, 1) }
    on several_parameter(a: Int, b: Int) { rows.set(a, 1)  a += 1  rows.set(a, 1) }
    on several_loop(a: Int, b: Int) { for i in [a, b] { let k = i  rows.set(k, 1) } }
    on several_while(a: Int, b: Int) { while b > 0 { rows.set(next_id(), 1)  b -= 1 } }
    on several_lambda(a: Int, b: Int) { let f = k => rows.get(k)  f(a)  f(b) }
    on several_branch_in_loop(a: Int, b: Int) {
        for i in [0, 1] { if i == 0 { let _ = rows.get(a) } else { let _ = rows.get(b) } }
    }
    on several_branch_twice(a: Int, b: Int) { one_branch(a, b)  one_branch(a + 1, b) }
    on several_drawn_twice(a: Int, b: Int) { one_drawn(a, b)  one_drawn(a, b) }
    on several_recursive(a: Int, b: Int) {
        let _ = rows.get(b)
        if b > 0 { several_recursive(a, b - 1) }
    }
    on several_joined(a: Int, b: Int) { rows.set(a, 1)  names.set("{a}/{b}", 1) }
    on several_with_first(a: Int, b: Int) { rows.set(a, 1)  plain.set(a, 1) }
    on one_versioned(a: Int, b: Int) { kept.set(a, 1)  kept.set(a, 2) }
    on several_effect(a: Int, b: Int) { transition(a, "audited") }
    on several_enqueue(a: Int, b: Int) { rows.set(a, 1)  later one_key(b, a) [in 1d] }
    on several_job(a: Int, b: Int) { rows.set(b, 1) }
    on several_unique_job(a: Int, b: Int) { later several_job(a, b) [in 1d, unique "{a}"] }
    on several_emit(a: Int, b: Int) { rows.set(a, 1)  emit noted(a) }

    on all_values(a: Int, b: Int) { rows.values }
    on all_len(a: Int, b: Int) { rows.len }
    on all_second_component(a: Int, b: Int) { stock.keys |> filter(k => k[1] == a) }
    on all_unique(a: Int, b: Int) { users.set(a, { email: "{a}" }) }
    on all_capacity(a: Int, b: Int) { few.set(a, b) }
    on all_invariant(a: Int, b: Int) { counted.set(a, b) }
    on all_reference(a: Int, b: Int) { items.set(a, b) }
    on all_cancel(a: Int, b: Int) { cancel one_key(a, b) }
}

cell Audit {
    memory { seen: Map<Int, Int> [persistent] }
    scale { replicas: 3 }
    on noted(a: Int) { seen.set(a, 1) }
}
"""
