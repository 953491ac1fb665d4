"""Generates programs and requests, and predicts their outcome from the manual alone."""

from collections import Counter
from random import Random
from typing import NamedTuple

LIMIT = 3
USERS = ("ann", "bob")
ADDRESSES = ("192.0.2.1", "192.0.2.2")
ACCESS = ("public", "user", "role(staff)")
LIMIT_KEYS = ("", "", "ip", "user", "n")


class Action(NamedTuple):
    """A handler that may append its argument to a slot. It rejects 13, and 0 is not valid."""

    name: str
    access: str
    limit: str
    takes_request: bool
    writes: bool

    def source(self, notes):
        notes = [*notes, self.access]
        if self.limit:
            notes.append(f'rate_limit({LIMIT}, "1h", {self.limit})')
        params = "n: Count, req: Request" if self.takes_request else "n: Count"
        by = 'req.user ?? "-"' if self.takes_request else '"-"'
        write = f'ran.append("{self.name} {{n}} {{by}}")' if self.writes else ""
        return f"""on {self.name}({params}) [{", ".join(notes)}] {{
            require n != 13 else 409 "unlucky"
            let by = {by}
            {write}
            len(ran)
        }}"""


class Program(NamedTuple):
    """Routes, and a WebSocket handler. With `has_roles_handler`, roles are read from a slot."""

    routes: tuple[Action, ...]
    socket: Action
    has_roles_handler: bool

    def source(self):
        routes = [action.source([f'POST "/{action.name}"']) for action in self.routes]
        roles = (
            "on roles_of(caller: Caller) -> List<String> [session_roles] "
            "{ granted[caller.user] ?? [] }"
        )
        return f"""type Count = Int [ge(1)]
        cell Desk {{
            memory {{
                ran: List<String>
                granted: Map<String, List<String>>
            }}
            on login(name: String) [POST "/login/{{name}}", public] {{
                sign_in(name, granted[name] ?? [])
            }}
            on logout() [POST "/logout", public] {{ sign_out() }}
            on grant(name: String, roles: List<String>) {{ granted.set(name, roles) }}
            on rows() {{ ran.list }}
            {roles if self.has_roles_handler else ""}
            {"\n".join([*routes, self.socket.source([])])}
        }}"""


class Call(NamedTuple):
    """A request. A `key` is an `Idempotency-Key`, or with `is_form` the `_key` of a button."""

    action: str
    user: str | None
    address: str
    n: int
    is_cross_site: bool
    is_form: bool
    key: str


class Change(NamedTuple):
    """Something that happens to a user between requests: `login`, `logout`, `grant` or `deny`."""

    kind: str
    user: str


def generate(seed, length=90):
    """Return a program and its script."""
    rng = Random(seed)

    def action(name):
        access, limit = rng.choice(ACCESS), rng.choice(LIMIT_KEYS)
        return Action(name, access, limit, rng.random() < 0.5, rng.random() < 0.8)

    # Here, only a read without a limit leaves its session to the handler's transaction.
    for_staff = action("a")._replace(access="role(staff)", limit="", writes=False)
    program = Program((for_staff, *map(action, "bcd")), action("ws"), seed % 2 == 0)
    script = [Change("grant", "ann"), *(Change("login", user) for user in USERS)]
    while len(script) < length:
        if rng.random() < 0.25:
            script.append(
                Change(rng.choice(["login", "logout", "grant", "deny"]), rng.choice(USERS))
            )
            continue
        call = Call(
            action=rng.choice("aabbccdde"),
            user=rng.choice([None, *USERS, *USERS]),
            address=rng.choice(ADDRESSES),
            n=rng.choice([0, 1, 1, 2, 2, 13]),
            is_cross_site=rng.random() < 0.08,
            is_form=rng.random() < 0.3,
            key=f"key-{len(script)}" if rng.random() < 0.3 else "",
        )
        script += [call, call] if call.key else [call]
    return program, script


class Model:
    """The statuses and rows that a script must give, in the order of admission."""

    def __init__(self, program):
        self.rows = []
        self._program = program
        self._counts = Counter()
        self._staff = set()
        self._sessions = {}  # whether a user's live session began with the role
        self._used_keys = set()

    def change(self, kind, user):
        if kind == "login":
            self._sessions[user] = user in self._staff
        elif kind == "logout":
            self._sessions.pop(user, None)
        elif kind == "grant":
            self._staff.add(user)
        else:
            self._staff.discard(user)

    def status(self, call, action=None):
        if call.is_cross_site:
            return 403
        action = action or {route.name: route for route in self._program.routes}.get(call.action)
        if action is None:
            return 404
        user = call.user if call.user in self._sessions else None
        rejection = self._rejection(action, call, user)
        counted = {"ip": None, "user": user, "n": None if rejection else call.n}
        if action.limit and not self.count(action, counted[action.limit] or call.address):
            return 429
        if rejection:
            return rejection
        if call.key not in self._used_keys:
            if call.n == 13:
                return 409
            if action.writes:
                by = user if action.takes_request and user else "-"
                self.rows.append(f"{action.name} {call.n} {by}")
            if call.key:
                self._used_keys.add(call.key)
        return 200

    def count(self, action, key):
        """Count a request, and return whether it is within the limit."""
        self._counts[action.name, key] += 1
        return self._counts[action.name, key] <= LIMIT

    def denial(self, action, user):
        if action.access != "public" and user not in self._sessions:
            return 401
        if action.access != "role(staff)":
            return 0
        is_staff = user in self._staff if self._program.has_roles_handler else self._sessions[user]
        return 0 if is_staff else 403

    def _rejection(self, action, call, user):
        return self.denial(action, user) or (422 if call.n == 0 else 0)
