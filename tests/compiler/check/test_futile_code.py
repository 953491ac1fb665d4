"""Effects that never take effect, durations among plain numbers, and constant conditions."""

import pytest

from somac.check import check
from somac.cli import run_command
from somac.manifest import Manifest
from somart import App
from tests.compiler.flow.flow_ways import WAYS, codes_through
from tests.support.programs import compile_text, load_program

PROGRAM = """cell type User { name: String, age: Int, hash: String, email: String? }
cell type Plan { trial_days: Int, grace: Int = 3d, started: Int }
cell type Status { variants { Open, Paid, PartlyPaid, Other } }
const LIFETIME = 24 * 60 * 60
const PAUSE_MS = 250
setting WAIT: Int = 30
cell A {
    memory {
        users: Map<Int, User> [persistent]
        tries: Map<String, Int> [persistent]
    }
    on note(text: String) { tries.set(text, 0) }
    on _deny() { fail(403, "no") }
    on _can_edit(id: Int) -> Bool { (users[id] ?? fail(404, "none")).age > 17 }
    on _load(id: Int) -> User { users[id] ?? fail(404, "none") }
    on _older(u: User) -> User { { ...u, age: u.age + 1 } }
    %s
    on f(
        id: Int, s: String, ok: Bool, user: User, plan: Plan, status: Status, xs: List<Int>,
        change: Patch<User>, start: Date, end: Date, since: DateTime, rate: Decimal, minutes: Int
    ) %s {
        %s
    }
}"""
VERIFY = 'on _verify(s: String) -> Bool { if s != "1" { tries.set(s, 1)  return false }  true }'


def program(code):
    """Return a program from `BODY`, `SECTIONS @ BODY` or `SECTIONS @ ANNOTATIONS @ BODY`."""
    *head, body = code.split(" @ ")
    sections, annotations = (*head, "", "")[:2]
    return PROGRAM % (sections, annotations, body.replace("  ", "\n"))


def diagnostics(text):
    return [
        d for d in check(load_program(text), Manifest()) if d.code not in ("A314", "A438", "A470")
    ]


ROLLED_BACK = [
    'if !ok { tries.set(s, 1)  fail(403, "no") }',
    'if !ok { later note(s)  fail(403, "no") }',
    'if !ok { publish("denied", s)  fail(403, "no") }',
    'if !ok { sign_out()  fail(403, "no") }',
    'if !ok { note(s)  fail(403, "no") }',
    "if !ok { tries.set(s, 1)  _deny() }",
    'if !ok { if id > 1 { tries.delete(s) }  fail(403, "no") }',
    'if !ok { for n in xs { tries.set(s, n) }  fail(403, "no") }',
    'if !ok { tries.set(s, 1)  if id > 3 { fail(429, "a") } else { fail(403, "b") } }',
    'if s != "1" { tries.set(s, 1) }  require s == "1" else 403 "no"',
    'let bad = false  if id > 1 { tries.set(s, 1)  bad = true }  if bad { fail(403, "no") }',
    'match status { Paid -> { tries.set(s, 1)  fail(409, "paid") }  _ -> 1 }',
    'let r = try { to_json(id) }  if r.error != () { tries.set(s, 1)  fail(502, "down") }',
    'let u = users[id]  if u == () { tries.set(s, 1) }  u ?? fail(404, "none")',
    'tries.delete(s)  require s == "1" else 401 "wrong"',
    'tries.set(s, 1)  require s == "1" else 403 "no"  tries.delete(s)',
    'tries.delete(s)  if s != "1" { fail(400, "Wrong code") }',
    f'{VERIFY} @ require _verify(s) else 403 "no"',
    f'{VERIFY} @ let valid = _verify(s)  if !valid {{ fail(403, "no") }}',
    ' @ [commit_on_error] @ if !ok { tries.set(s, 1)  fail(403, "no") }',
    ' @ [commit_on_error] @ tries.set(s, 1)  require ok else 403 "no"',
]
UNUSED = [
    "for u in users.values { u = { ...u, age: u.age + 1 } }",
    "xs = push(xs, 1)",
    "let u = user  users.set(1, u)  if ok { u = { ...u, age: 9 } }",
    "let total = 0  for n in xs { total += n }  id",
    "let n = 0  if ok { n = 1 }  n = 2  n",
    "let changed = { ...user, age: 9 }  users.set(id, user)",
    "let valid = check_password(s, user.hash)  id",
    'on g(id: Int) [PUT "/g", reveals(hash)] { let u = _load(id)  u = { ...u, age: 1 }  u } @ 1',
    'on g(id: Int) [PATCH "/g", reveals(hash)] { { ..._load(id), age: 1 } } @ 1',
    'on g(u: User) [POST "/g"] { users.set(1, u)  u = { ...u, age: 1 }  u } @ 1',
]
DROPPED = [
    "check_password(s, user.hash)  1",
    "_can_edit(id)  1",
    "_older(user)  user",
    "users.has(id)  1",
    "map(xs, n => _older(user))  1",
    "try { _load(id) }  1",
]
OVERWRITTEN = [
    "{ age: 31, ...user }",
    "User { age: 31, ...user }",
    "{ ...change, ..._load(id) }",
    "{ age: 31, ...plan, ..._load(id) }",
]
CONSTANT = [
    "try { from_json(s) } == ()",
    "filter(xs, n => n > 1) != ()",
    'let big = filter(xs, n => n > 1) ?? fail(404, "none")  big',
    'filter(xs, n => n > 1) ?? fail(404, "none")',
    "on _log() { print(1) } @ try { _log() }.value == ()",
    "let n = tries[s] ?? 0  n == ()",
    "user.name == ()",
    "users.has(id) != ()",
    "match s { () -> 1  _ -> 2 }",
    "date_parts(start).weekday == 0",
    "let { weekday } = date_parts(start)  weekday >= 0 && weekday <= 4",
    "on _day(d: Date) -> Int { date_parts(d).weekday } @ 0 == _day(start)",
    "contains([0, 6], date_parts(start).weekday)",
    "match date_parts(start).month { 0 -> 1  _ -> 2 }",
    '["M", "T", "W", "T", "F", "S", "S"][date_parts(start).weekday]',
    "date_parts(since).hour == 24",
    "random(1, 3) == 3",
    "random() > 50",
    "id >= 22 && id < 6",
    "len(xs) < 0",
    "len(xs) >= 0",
    'lowercase(s) == "Admin"',
    'type_of(from_json(s)) == "string"',
    "user.hash == hash_password(s)",
    "let hash = hash_password(s)  hash != user.hash",
    "tries[hash_password(s)]",
    's != "a" || s != "b"',
    "match status { Open -> 1  paid -> 2 }",
    "match [status, id] { [partly_paid, 1] -> 1  _ -> 2 }",
    "match id { 80..90 -> 1  90..100 -> 2  _ -> 3 }",
    "match len(s) { 0 -> 1  id -> 2 }",
]
MISMATCHED = [
    "rate * (end - start)",
    "let nights = end - start  id * nights",
    "100 * (end - start)",
    "rate / (end - start)",
    "{ nights: end - start }",
    "{ expires_in: 1h }",
    "on _days(d: Date) -> Int { d - today() } @ 1",
    'on _bill(days: Int) { tries.set("a", days) } @ _bill(end - start)',
    "on _span(d: Date) -> Int { d - today() } @ _span(end) > 7",
    "memory { codes: Map<Int, Int> [ttl(3600)] } @ 1",
    "utc_now() + 3600",
    "utc_now() + LIFETIME",
    "utc_now() + WAIT",
    "utc_now() + 30 * 24 * 60 * 60",
    "utc_now() + minutes",
    "utc_now() + minutes * 60",
    "utc_now() + id * 3600",
    "now_ms() + 900",
    "let due = since  due += 60  due",
    "start + plan.trial_days",
    "start + days_between(start, end)",
    "on _due(delay: Int) { utc_now() + delay } @ [_due(30), _due(1h)]",
    "utc_now() - since > 60",
    "now_ms() - plan.started > 300",
    "plan.grace > 3",
    "end - start > plan.trial_days",
    "max(1, end - start)",
    "idiv(today() - start, 365) >= 18",
    "(utc_now() - since) / 3600",
    "days_between(start, end) > 30d",
    "date_parts(since).hour < 9h",
    "add_days(start, plan.grace)",
    'response(200, s, "Retry-After", 30s)',
    "datetime(1700000000)",
    "later note(s) [in 30]",
    "sleep(5)",
    'http_request("GET", "https://a.test", { timeout: 5 })',
    '"{end - start} days left"',
]
HABITS = [
    'on g() [GET "/g"] { return ({ error: "no" }, 404) } @ 1',
    'on g() [GET "/g"] { { status: 404, body: "no" } } @ 1',
    "xs |> take(id) |> drop(minutes)",
]
ESCAPED = [
    'let badge = "<b>new</b>"  markup("<p>{badge}</p>")',
    'let items = xs |> map(n => "<li>{n}</li>") |> join("")  markup("<ul>{items}</ul>")',
]
REJECTED = {
    "A502": ESCAPED,
    "A511": ROLLED_BACK,
    "A512": UNUSED,
    "A513": DROPPED,
    "A514": OVERWRITTEN,
    "A515": CONSTANT,
    "A516": MISMATCHED,
    "A517": HABITS,
}


@pytest.mark.parametrize(
    ("code", "snippet"), [(code, snippet) for code in REJECTED for snippet in REJECTED[code]]
)
def test_code_that_cannot_do_what_it_says_gets_one_error(code, snippet):
    findings = diagnostics(program(snippet))
    assert [(d.code, d.severity.name) for d in findings] == [(code, "ERROR")]


def test_seconds_that_are_compared_with_milliseconds_get_one_error():
    snippet = (
        "let at = if ok { idiv(now_ms(), 1000) } else { idiv(now_ms(), 1000) + 60 }  at > now_ms()"
    )
    assert [finding.code for finding in diagnostics(program(snippet))] == ["A450"]


def test_a_duration_that_is_shown_without_a_unit_gets_advice():
    findings = diagnostics(program('"max-age={7d}"'))
    assert [(d.code, d.severity.name) for d in findings] == [("A518", "WARNING")]


@pytest.mark.parametrize(
    "snippet",
    [
        'tries.set(s, 1)  require ok else 409 "taken"',
        'if !tries.delete(s) { fail(404, "none") }',
        'if !tries.has(s) { tries.set(s, 1) }  require tries.has(s) else 500 "lost"',
        'if !ok { tries.set(s, 1)  ok = true }  require ok else 403 "no"',
        'for n in xs { tries.set(s, n)  if n > 1 { return n } }  fail(404, "none")',
        'if !ok { let _ = note(s)  fail(409, "a dry run") }',
        "tries.set(s, 1)  try { _deny() }.error",
        f"{VERIFY} @ {{ valid: _verify(s) }}",
        ' @ [commit_on_error] @ if !ok { tries.set(s, 1)  return response(401, "no") }  1',
        "let n = 0  if ok { n = 1 } else { n = 2 }  n",
        "let last = 0  for n in xs { print(last)  last = n }",
        "let n = 0  while true { n += 1  if n > id { break }  n += 1 }",
        "let n = 0  for m in xs { n = m  if ok { break }  n = 0 }  n",
        "let n = 0  n = id  map(xs, m => m + n)",
        "let u = _load(id)  _load(id + 1)  let (a, b) = (1, 2)  a",
        'on g(id: Int) [GET "/", reveals(hash)] { let u = _load(id)  u = { ...u, age: 1 }  u } @ 1',
        'on g(u: User) [POST "/g"] { users.set(1, u)  u = { ...u, hash: "" }  u } @ 1',
        "[{ age: 31, ...change }, { ...user, ...change }, { age: user.age, ...user }]",
        "[user.email == (), users[id] == (), change.age == (), first(xs) == ()]",
        'for key in tries.keys { print(tries[key] ?? fail(404, "none")) }',
        "if user.email == () { return 1 }  user.email != ()",
        "let best = ()  for n in xs { if best == () { best = n } }  best",
        "let at = date_parts(since)  at.weekday >= 1 && at.weekday <= 5 && at.hour < 24",
        "let hash = hash_password(s)  users.set(id, { ...user, hash })  _load(id).hash == hash",
        "match status { Open -> 1  other -> to_json(other) }",
        "rate * idiv(end - start, 1d)",
        "id * (utc_now() - since) / 1h",
        "let cost = rate * (end - start)  cost / 1d",
        "[utc_now() + minutes * 1min, utc_now() + minutes * 60 * 1000, start + plan.grace]",
        "[utc_now() + id, utc_now() + PAUSE_MS, now_ms() + 60000, now_ms() + 1]",
        "idiv(now_ms(), 1000) + 60",
        "[end - start > 0, end - start > 7d, (utc_now() - since) / 1000 / 60 > 5]",
        '["{utc_now() - since} ms", "{idiv(end - start, 1d)} days", (end - start) * 2]',
        "let stop = id + minutes  xs |> take(stop) |> drop(id)",
        "const THIRTY_DAYS = 30 * 24 * 60 * 60 * 1000 @ utc_now() - since > THIRTY_DAYS",
        "on _old(t: DateTime, max_age: Int) { utc_now() - t > max_age } @ _old(since, 5min)",
        "{ last_7_days: utc_now() - since }",
        "[start + (end - start) * id, round((utc_now() - since) * random())]",
        "let refill = id / plan.started  min(10.0, id + (utc_now() - since) * refill)",
        '["{now_ms() - now_ms() % 1min}", "{idiv(now_ms(), 1min) * 1min}"]',
        'let left = 9  for n in xs { left = if left > n { left - n } else { fail(409, "no") } }',
        "match to_float(s) ?? 0.0 { 0..10 -> 1  10..20 -> 2  _ -> 3 }",
        "later note(s) [in id * 2s]  sleep(100)",
    ],
)
def test_similar_code_that_works_gets_none(snippet):
    assert [d.message for d in diagnostics(program(snippet))] == []


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("days_between(date(2028, 1, 1), date(2028, 3, 1)) > 30d", True),
        ("date(2028, 1, 3) - date(2028, 1, 1) > 7", False),
    ],
)
def test_the_fix_of_a_unit_gives_the_intended_value(body, expected, tmp_path):
    main = tmp_path / "app.cell"
    main.write_text(f"cell A {{ on f() {{ {body} }} }}")
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    assert run_command(["fix", str(main)]) == 0
    fixed = main.read_text()
    assert diagnostics(fixed) == []
    assert App(compile_text(fixed)).call("A", "f", []) is expected


def test_a_value_or_a_helper_with_many_uses_is_followed_once():
    doubled = "  ".join(f"let v{n + 1} = v{n} + v{n}" for n in range(30))
    calls = "\n".join(f'on _h{n}() {{ note("a") {f" _h{n + 1}()" * 30} }}' for n in range(6))
    body = f"let v0 = rate * (end - start)  {doubled}  _h0()  v30"
    findings = diagnostics(program(f'{calls} on _h6() {{ note("b") }} @ {body}'))
    assert [finding.code for finding in findings] == ["A516"]


@pytest.mark.parametrize("way", WAYS)
def test_an_impossible_value_is_followed_in_every_way_and_its_neighbour_is_not(way):
    """An operator or an earlier version may have stored any value in a slot."""
    use = 'print(y == "A")'
    assert ("A515" in codes_through(way, "lowercase(given)", "given", use)) == (way != "slot")
    assert "A515" not in codes_through(way, "given", "lowercase(given)", use)
