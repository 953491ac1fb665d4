"""Programs for the embedding tests."""

ORDERS = """
cell Orders {
    memory {
        orders: Map<String, Map> [persistent]
        counts: Map<String, Int> [persistent]
    }

    on init() { counts.set("starts", (counts.get("starts") ?? 0) + 1) }

    on place(id: String, amount: Int) {
        require amount > 0 else "an order needs an amount"
        orders.set(id, { id: id, amount: amount })
        orders.get(id)
    }
    on keep(id: String, order: Map) { orders.set(id, order) }
    on order(id: String) { orders.get(id) }

    // Both add one: the first without waiting, the second with a wait between read and write.
    on add(name: String) {
        counts.set(name, (counts.get(name) ?? 0) + 1)
        counts.get(name)
    }
    on add_slowly(name: String) {
        let before = counts.get(name) ?? 0
        sleep(1ms)
        counts.set(name, before + 1)
        before + 1
    }
    on count(name: String) { counts.get(name) ?? 0 }
    on rest(ms: Int) { sleep(ms) counts.set("rested", 1) "rested" }

    every 20ms { counts.set("ticks", (counts.get("ticks") ?? 0) + 1) }
}

cell Stock {
    memory { levels: Map<String, Int> }
    on put(item: String, level: Int) { levels.set(item, level) level }
}
"""
