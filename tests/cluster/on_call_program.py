"""A program whose enforced rule two concurrent calls would break by write skew."""

ON_CALL = """cell Ward {
    scale { replicas: 3, shard: absent, teams, consistency: strong }
    memory {
        absent: Map<String, Bool> [persistent]
        teams: Map<String, Map> [persistent]
    }
    rule "someone is on call" [enforced]
        !teams.has(_id) || !absent.has(teams.get(_id).first) || !absent.has(teams.get(_id).second)
    rule "a pager is not shared" [enforced] (teams.values |> count(t => t.pager == _id)) <= 1
    on form(id: String, pager: String) {
        teams.set(id, map("first", "{id}-1", "second", "{id}-2", "pager", pager))
    }
    on leave(doctor: String) { absent.set(doctor, true) }
    on away() { absent.len }
}"""
