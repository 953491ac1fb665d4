"""The search passes guards that need several related users, large amounts or stored Lists."""

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search import SearchBudget, explore

pytestmark = pytest.mark.slow

QUORUM = """
cell type Motion { club: Int, author: String, cost: Int, votes: List<String> }
cell Clubs [user] {
    memory {
        funds: Map<Int, Int> [persistent]
        seats: Map<(Int, String), Bool> [persistent]
        motions: Map<Int, Motion> [persistent]
    }
    rule "r" for m in motions { len(m.votes) < 3 }
    on open(amount: Int) [POST "/clubs", role(admin)] { funds.set(next_id(), amount) }
    on seat(club: Int, who: String) [POST "/seats", role(admin)] { seats.set((club, who), true) }
    on propose(req: Request, club: Int, cost: Int) [POST "/motions"] {
        require funds.has(club) && seats.has((club, req.user)) else 403 "no member"
        motions.set(next_id(), { club, author: req.user, cost, votes: [] })
    }
    on vote(req: Request, id: Int) [POST "/votes"] {
        let m = motions[id] ?? fail(404, "no motion")
        require seats.has((m.club, req.user)) else 403 "no member"
        require m.author != req.user else 403 "your own"
        require !contains(m.votes, req.user) else 409 "voted"
        require m.cost > 5000 else 409 "needs no vote"
        require m.cost + 700 <= (funds[m.club] ?? 0) else 409 "too expensive"
        motions.set(id, { ...m, votes: push(m.votes, req.user) })
    }
}"""
OWNERS = """
cell Projects [user] {
    memory {
        projects: Map<String, Bool> [persistent]
        owners: Map<(String, String), Bool> [persistent]
    }
    policy "all see the owners" [read] for o in owners { true }
    policy "owners decide" [write] for (key, o) in owners { owners.has((key[0], caller.user)) }
    rule "r" [scan] for (name, p) in projects { owners.keys |> any(k => k[0] == name) }
    on start(req: Request) [POST "/projects", bypass_policies] {
        let name = "project-{next_id()}"
        projects.set(name, true)
        owners.set((name, "{req.user}@example.com"), true)
    }
    on revoke(project: String, member: String) [POST "/revoke"] { owners.delete((project, member)) }
}"""
RANKING = """
cell type Place { song: String, stars: Int }
cell Charts {
    memory { songs: Map<String, Int> [persistent]  done: Map<String, Bool> [persistent] }
    rule "r" done.len == 0
    on add() { for chart in [1, 1, 1, 1, 1, 2, 2] { songs.set(uuid(), chart) } }
    on rank(places: List<ITEM>) {
        let first = songs.keys |> filter(k => songs[k] == 1)
        require len(first) > 0 && sort(places |> map(p => SONG)) == first else 422 "incomplete"
        done.set("k", true)
    }
}"""
TOKEN = """
cell Vault {
    memory { opened: Map<String, Bool> [persistent] }
    rule "r" opened.len == 0
    on open(guess: String) { require guess == uuid() else 403 "no"  opened.set("k", true) }
}"""


def calls(text, seconds=SearchBudget.seconds):
    """Return the counterexample of the program's rule, which is empty if there is none."""
    program = load_text(text).program
    [finding] = (
        x for x in explore(program, Manifest(), SearchBudget(seconds)).findings if x.prop == "r"
    )
    return finding.trace


def test_four_related_users_and_two_related_amounts():
    trace = calls(QUORUM)
    assert len({call.user for call in trace if call.handler in ("propose", "vote")}) == 4


def test_a_user_whom_only_a_tuple_key_names_passes_a_policy():
    start, revoke = calls(OWNERS)
    assert revoke.user == revoke.args[1] == f"{start.user}@example.com"


@pytest.mark.parametrize(("item", "song"), [("String", "p"), ("Place", "p.song")])
def test_a_list_has_all_the_keys_of_a_group_of_rows(item, song):
    _, rank = calls(RANKING.replace("ITEM", item).replace("SONG", song))
    assert len(rank.args[0]) == 5


TALKS = """
cell type Stage { variants { Proposed, Accepted } }
cell type Talk { stage: Stage = Proposed, votes: Int = 0 }
cell type Session { room: Int, starts: DateTime, ends: DateTime }
cell Talks {
    memory {
        talks: Map<Int, Talk> [persistent]
        rooms: Map<Int, Bool> [persistent]
        sessions: Map<Int, Session> [persistent]
    }
    rule "r" [scan] for (i, a) in sessions, (j, b) in sessions where i != j && a.room == b.room {
        a.ends <= b.starts || b.ends <= a.starts
    }
    on _talk(id: Int) -> Talk { talks[id] ?? fail(404, "no talk") }
    on propose() [POST "/talks"] { talks.set(next_id(), {}) }
    on add_room() [POST "/rooms"] { rooms.set(next_id(), true) }
    on vote(id: Int) [POST "/votes"] { talks.set(id, { ..._talk(id), votes: _talk(id).votes + 1 }) }
    on accept(id: Int) [POST "/decisions"] {
        require _talk(id).votes >= 2 else 409 "too few votes"
        talks.set(id, { ..._talk(id), stage: Accepted })
    }
    on schedule(id: Int, room: Int, starts: DateTime) [POST "/sessions"] {
        require _talk(id).stage == Accepted && rooms.has(room) else 409 "not yet"
        let others = sessions.values |> filter(s => s.room == room)
        require !(others |> any(s => s.starts <= starts && starts < s.ends)) else 409 "taken"
        sessions.set(id, { room, starts, ends: starts + 5min })
    }
}"""


def test_two_rows_each_pass_a_chain_of_guards_and_then_overlap():
    assert [call.handler for call in calls(TALKS)].count("accept") == 2


def test_no_client_knows_a_uuid_before_it_is_generated():
    assert not calls(TOKEN, 0.3)
