// The election of tests/compiler/verify/rules/leaders.
module leaders {
  var members: str -> str

  pure val IDS = Set("a", "b")

  action init = members' = IDS.mapBy(id => "idle")

  action campaign(id) = all { members.get(id) == "idle", members' = members.set(id, "leading") }
  action guardedCampaign(id) = all {
    IDS.forall(other => members.get(other) == "idle"), members' = members.set(id, "leading")
  }
  action resign(id) = all { members.get(id) == "leading", members' = members.set(id, "idle") }
  action rest = members' = members

  action step = { nondet id = IDS.oneOf() any { campaign(id), resign(id), rest } }
  action guarded = { nondet id = IDS.oneOf() any { guardedCampaign(id), resign(id), rest } }

  val holds = IDS.filter(id => members.get(id) == "leading").size() <= 1
}
