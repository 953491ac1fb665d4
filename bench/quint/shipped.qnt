// Orders and payments of tests/compiler/verify/rules/shipped.
module shipped {
  var orders: str -> str
  var payments: str -> str

  pure val IDS = Set("a", "b")

  action init = all {
    orders' = IDS.mapBy(id => "placed"),
    payments' = IDS.mapBy(id => "open"),
  }

  action ship(id) = all {
    orders.get(id) == "placed", orders' = orders.set(id, "shipped"), payments' = payments
  }
  action guardedShip(id) = all { payments.get(id) == "paid", ship(id) }
  action deliver(id) = all {
    orders.get(id) == "shipped", orders' = orders.set(id, "delivered"), payments' = payments
  }
  action pay(id) = all {
    payments.get(id) == "open", payments' = payments.set(id, "paid"), orders' = orders
  }
  action rest = all { orders' = orders, payments' = payments }

  action step = { nondet id = IDS.oneOf() any { ship(id), deliver(id), pay(id), rest } }
  action guarded = { nondet id = IDS.oneOf() any { guardedShip(id), deliver(id), pay(id), rest } }

  val holds = IDS.forall(id => orders.get(id) != "shipped" or payments.get(id) == "paid")
}
