"""A program whose enforced rule two concurrent calls would break by write skew."""

import trio

from somart import SomaError

ON_CALL = """cell Ward {
    scale { replicas: 3, shard: absent, teams, consistency: strong }
    memory {
        absent: Map<String, Bool> [persistent]
        teams: Map<String, Map> [persistent]
    }
    rule "someone is on call" [enforced]
        !teams.has(_id) || !absent.has(teams.get(_id).first) || !absent.has(teams.get(_id).second)
    rule "a pager is not shared" [enforced, scan] (teams.values |> count(t => t.pager == _id)) <= 1
    on form(id: String, pager: String) {
        teams.set(id, { first: "{id}-1", second: "{id}-2", pager: pager })
    }
    on leave(doctor: String) { absent.set(doctor, true) }
    on away() { absent.len }
}"""


async def outcomes(*calls):
    """Run the calls concurrently, and return their sorted statuses."""
    found = []

    async def attempt(ward, *arguments):
        try:
            await ward(*arguments)
            found.append(200)
        except SomaError as error:
            found.append(error.status)

    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(attempt, *call)
    return sorted(found)


async def reject_one_of_each_pair(one, two):
    """Send conflicting calls to two nodes at once."""
    for team in "abcd":
        await one("form", team, team)
        leaving = (one, "leave", f"{team}-1"), (two, "leave", f"{team}-2")
        assert await outcomes(*leaving) == [200, 409]
        sharing = (one, "form", f"{team}x", team * 2), (two, "form", f"{team}y", team * 2)
        assert await outcomes(*sharing) == [200, 409]
    assert await two("away") == 4
