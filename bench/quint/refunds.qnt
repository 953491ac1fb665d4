// The refunds of tests/compiler/verify/rules/refunds, as a model: `guarded` is the right version.
module refunds {
  var charges: str -> int
  var refunds: str -> int

  pure val IDS = Set("a", "b")
  pure val AMOUNTS = Set(1, 2)

  action init = all { charges' = Map(), refunds' = Map() }

  def paid(id) = if (charges.keys().contains(id)) charges.get(id) else 0
  def back(id) = if (refunds.keys().contains(id)) refunds.get(id) else 0

  action charge(id, amount) = all {
    paid(id) == 0,
    charges' = charges.put(id, amount),
    refunds' = refunds,
  }

  action refund(id, amount) = all {
    amount <= paid(id),
    charges' = charges,
    refunds' = refunds.put(id, back(id) + amount),
  }

  action guardedRefund(id, amount) = all {
    back(id) + amount <= paid(id),
    charges' = charges,
    refunds' = refunds.put(id, back(id) + amount),
  }

  action step = {
    nondet id = IDS.oneOf()
    nondet amount = AMOUNTS.oneOf()
    any { charge(id, amount), refund(id, amount) }
  }

  action guarded = {
    nondet id = IDS.oneOf()
    nondet amount = AMOUNTS.oneOf()
    any { charge(id, amount), guardedRefund(id, amount) }
  }

  val holds = IDS.forall(id => back(id) <= paid(id))
}
