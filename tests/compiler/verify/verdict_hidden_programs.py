"""Generates programs with private rows behind a job, behind a wait, or behind imported data.

As in `verdict_programs.py`, each is correct or has a fault, and only a run says which.
"""

from random import Random

from tests.compiler.verify.verdict_programs import IDS, Sample
from tests.compiler.verify.verdict_user_programs import REQUEST, USERS

_IS_MOD = 'contains(caller.roles, "mod")'


def generate_with_hidden_rows(seed):
    rng, sample = Random(f"hidden {seed}"), Sample(users=USERS)
    parts = (_behind_a_job, _behind_an_import, _behind_a_wait)
    parts[seed % len(parts)](rng, sample)
    return sample


def _bans(sample, readers, body, marks=""):
    sample.slots += ["bans: Map<String, Item> [persistent]"]
    sample.slots += ["grants: Map<String, Int> [persistent, public]"]
    sample.policy = f'policy "bans" {marks}for (user, b) in bans {{ {_IS_MOD} || {readers} }}'
    names = [(user,) for user in USERS]
    sample.route("ban", "user: String", "bans.set(user, { n: 1 })", names, ", role(mod)")
    sample.route("enter", REQUEST, body, [()])


def _behind_a_job(rng, sample):
    count = rng.choice(["bans[req.user]?.n ?? 0", "bans.len", "_count(req.user)"])
    readers = rng.choice(["false", "user == caller.user"])
    _bans(sample, readers, f"later admit(req.user, {count}) [caller]")
    sample.code.append("on admit(user: String, n: Int) { if n == 0 { grants.set(user, 1) } }")
    if "_count" in count:
        bypass = rng.choice(["", "[bypass_policies]"])
        sample.code.append(f"on _count(user: String) -> Int {bypass} {{ bans[user]?.n ?? 0 }}")


def _behind_an_import(rng, sample):
    sample.slots.append("doors: Map<Int, Item> [persistent, public]")
    sample.imports.append(("Shop.doors", 1, {"n": 1}))
    is_free = rng.choice(["!(bans.values |> any(b => b.n == 1))", "bans.len == 0"])
    checks = f'require doors.has(1) else 404 "no door"\n require {is_free} else 403 "closed"'
    readers = rng.choice(["b.n == 0", "b.n == 1"])
    _bans(sample, readers, f"{checks}\n grants.set(req.user, 1)", "[any_caller] ")


def _behind_a_wait(rng, sample):
    sample.ids, sample.is_workflow = list(IDS), True
    sample.slots.append("decisions: Map<Int, Bool> [persistent]")
    readers = rng.choice([_IS_MOD, "true"])
    sample.code.append(f'policy "readers" [read] for d in decisions {{ {readers} }}')
    sample.code.append('policy "writers" [write, any_caller] for d in decisions { true }')
    sample.code.append(
        "workflow payout(id: Int) [public] { step waiting: until decisions.has(id) }"
    )
    sample.route("submit", "id: Int", "payout(id)", [(x,) for x in IDS])
    # Random calls decide only the first entity, so that the others are still waiting at the end.
    sample.route("decide", "id: Int, yes: Bool", "decisions.set(id, yes)", [(IDS[0], True)])
