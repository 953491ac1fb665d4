"""Generates programs for several users: private wallets, bans that policies hide, and workflows.

As in `verdict_programs.py`, each part is correct or has a fault, and only a run says which.
"""

from random import Random

from tests.compiler.verify.verdict_programs import IDS, Sample, mostly

USERS = ("ann", "bob", "mod")
"""The last one has the role of its name."""
NOBODY = "0F8FAD5B-D9CB-469F-A165-70867728950E"
SECRET_DIGEST = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"
REQUEST = "req: Request"


def generate_with_users(seed):
    rng, sample = Random(f"users {seed}"), Sample(users=USERS)
    for part in rng.sample([_wallets, _bans, _claims, _owners], 2):
        part(rng, sample)
    _ask_for_code(Random(f"code {seed}"), sample)
    return sample


def _ask_for_code(rng, sample):
    """Sometimes let a decision need an argument that its own constraint may reject."""
    head = 'yes: Bool) [POST "/decide"] {\n \n'
    param, test = rng.choice(
        [
            ('String [pattern("^[0-9]+$")] = "17"', rng.choice(['== "17"', '== "yes"'])),
            ("Float [le(1.0)] = 1.0", rng.choice(["> 0.5", "> 2.0"])),
        ]
    )
    is_used, operand = rng.random() < 0.5, "code"
    if test == "> 2.0" and rng.random() < 0.7:
        param, operand = "Map<String, Float [le(1.0)]> = { a: 1.0 }", '(code["a"] ?? 0.0)'
    elif test == '== "17"' and rng.random() < 0.5:
        operand, test = "lowercase(code)", '== "no"'
    elif test == "> 0.5" and rng.random() < 0.5:
        param, test = 'Date = "2028-02-29"', '== "2028-02-30"'
    check = f'require {operand} {test} else 403 "wrong"\n'
    guarded = head.replace(")", f", code: {param})") + check
    if is_used:
        sample.code = [code.replace(head, guarded) for code in sample.code]


_CREDIT = "wallets.set(WHO, { ...wallets[WHO] ?? { n: 0 }, n: (wallets[WHO]?.n ?? 0) + AMOUNT })"
_TOTAL = 'totals.set("all", (totals["all"] ?? 0) + AMOUNT)'


def _credit(who, amount):
    return _CREDIT.replace("WHO", who).replace("AMOUNT", amount)


def _wallets(rng, sample):
    sample.slots += ["wallets: Map<String, Item> [persistent]"]
    sample.slots += ["totals: Map<String, Int> [persistent, public]"]
    sample.code.append('policy "own wallet" for (user, w) in wallets { user == caller.user }')
    sample.rule(
        "no money is created",
        'sum(wallets.values |> map(w => w.n)) == (totals["all"] ?? 0)',
        lambda data: sum(wallet["n"] for wallet in data["wallets"]) == sum(data["totals"]),
    )
    amount, amounts = "amount: Int [gt(0)]", [(1,), (2,)]
    body = f"{_credit('req.user', 'amount')}\n {_TOTAL.replace('AMOUNT', 'amount')}"
    sample.route("top_up", f"{REQUEST}, {amount}", body, amounts)
    bypass = mostly(rng, "[bypass_policies]", "")
    payee = mostly(rng, _credit("to", "amount"), "wallets.set(to, { n: amount })")
    sample.code.append(f"on _pay(to: String, amount: Int) {bypass} {{ {payee} }}")
    sample.code.append('on _check(amount: Int) { require amount < 2 else 409 "too much" }')
    check = rng.choice(["", "let checked = try { _check(amount) }\n checked?"])
    check = mostly(rng, check, check, "if try { _check(amount) }.error != () { return }")
    body = f"{_credit('req.user', '-amount')}\n {check}\n _pay(to, amount)"
    payments = [(user, n) for user in USERS for n in (1, 2)]
    sample.route("pay", f"{REQUEST}, to: String, {amount}", body, payments)
    if rng.random() < 0.5:
        check = f"let checked = try {{ _check({rng.choice('12')}) }}\n checked?"
        interest = f"{_TOTAL.replace('AMOUNT', '1')}\n {check}\n {_credit('BANK', '1')}"
        sample.code.append(f"every 1h {{ {interest} }}".replace("BANK", '"bank"'))


_GRANT = "grants.set(USER, 1)"
_GUARDED = (
    f'require !bans.has(req.user) else 403 "banned"\n {_GRANT}',
    f"if bans[req.user] == () {{ {_GRANT} }}",
    f"let ban = {{ ...bans[req.user] ?? {{ n: 0 }}, seen: 1 }}\n if ban.n == 0 {{ {_GRANT} }}",
    f"let allowed = try {{ _allow(req.user) }}\n allowed?\n {_GRANT}",
    "_grant_unless(req.user, bans[req.user])",
    "_grant_checked(req.user)",
    "if bans.has(req.user) { return [] }\n [1]",
    "if _is_banned(req.user) { return [] }\n [1]",
    "later _grant_later(req.user)",
)


def _bans(rng, sample):
    sample.slots += ["bans: Map<String, Item> [persistent]"]
    sample.slots += ["grants: Map<String, Int> [persistent, public]"]
    readers = rng.choice(["", " || user == caller.user"])
    condition = f'contains(caller.roles, "mod"){readers}'
    sample.policy = f'policy "bans" for (user, b) in bans {{ {condition} }}'
    names = [(user,) for user in USERS]
    sample.route("ban", "user: String", "bans.set(user, { n: 1 })", names, ", role(mod)")
    body, grant = rng.choice(_GUARDED).replace("USER", "req.user"), _GRANT.replace("USER", "user")
    helpers = {
        "_allow(user: String)": 'require !bans.has(user) else 403 "banned"',
        "_grant_unless(user: String, ban: Item?) [bypass_policies]": f"if ban == () {{ {grant} }}",
        "_grant_checked(user: String) [bypass_policies]": f"if !bans.has(user) {{ {grant} }}",
        "_is_banned(user: String) -> Bool [bypass_policies]": "bans.has(user)",
        "_grant_later(user: String)": f"if !bans.has(user) {{ {grant} }}",
    }
    used = (head for head in helpers if head.partition("(")[0] in body)
    sample.code += [f"on {head} {{ {helpers[head]} }}" for head in used]
    sample.route("enter", REQUEST, body, [()])


def _claims(rng, sample):
    sample.types += "cell type Claim { author: String, n: Int }\n"
    sample.code.append('policy "own claims" for c in claims { c.author == caller.user }')
    sample.slots += ["claims: Map<Int, Claim> [persistent]"]
    sample.slots += ["decisions: Map<Int, Bool> [persistent, public]"]
    sample.slots += ["spent: Map<Int, Int> [persistent, public]"]
    sample.ids, sample.is_workflow = list(IDS), True
    sample.rule(
        "nothing is paid twice",
        "for n in spent { n <= 1 }",
        lambda data: all(amount <= 1 for amount in data["spent"]),
    )
    wait = "step waiting: until decisions[id] == true"
    steps = [
        "spent.set(id, (spent[id] ?? 0) + 1)",
        mostly(rng, "undo { spent.delete(id) }", 'undo { require decisions.has(id) else "no" }'),
        rng.choice([wait, wait, f"{wait} [timeout 1h] else {{ abort }}", "step waiting: sleep 1h"]),
        f"step paying: charge(id) [{rng.choice(['tries 2', 'tries forever'])}]",
        rng.choice(["", 'claims.set(id, { ...claims[id] ?? fail(404, "no"), n: 2 })']),
        mostly(rng, "", "", "step again: sleep 1min\n spent.set(id, (spent[id] ?? 0) + 1)"),
    ]
    head = rng.choice(["[public]", "[rows(claims)]"])
    sample.code.append(f"workflow payout(id: Int) {head} {{\n " + "\n ".join(steps) + "\n }")
    sample.code.append("on charge(id: Int) -> Int [outside] { 1 }")
    ids, is_draft = [(x,) for x in IDS], 'require claims[id]?.n == 0 else 409 "no draft"'
    new = 'require !claims.has(id) && !spent.has(id) else 409 "taken"'
    store, params = "claims.set(id, {{ author: req.user, n: {} }})".format, f"{REQUEST}, id: Int"
    sample.route("draft", params, f"{new}\n {store(0)}", ids)
    sample.route("submit", params, f"{is_draft}\n {store(1)}\n payout(id)", ids)
    once = rng.choice(["", 'require !decisions.has(id) else 409 "decided"'])
    answers = [(x, answer) for x in IDS for answer in (True, False)]
    sample.route("decide", "id: Int, yes: Bool", f"{once}\n decisions.set(id, yes)", answers)
    if rng.random() < 0.4:
        sample.route("discard", "id: Int", f"{mostly(rng, is_draft, '')}\n claims.delete(id)", ids)


def _owners(rng, sample):
    nobody = rng.choice([NOBODY, NOBODY.lower()])
    sample.types += (
        f'const NOBODY = "{nobody}"\ncell type Task {{ n: Int, owner: UUID = NOBODY }}\n'
    )
    sample.slots.append("tasks: Map<Int, Task> [persistent, public]")
    sample.rule(
        "no owner",
        "for t in tasks { t.owner == NOBODY }",
        lambda data: all(task["owner"] == nobody for task in data["tasks"]),
    )
    guard = rng.choice(["", f'require sha256(key) == "{SECRET_DIGEST}" else 403 "no"'])
    sample.route("add", "key: String", f"{guard}\n tasks.set(next_id(), {{ n: 1 }})", [("secret",)])
