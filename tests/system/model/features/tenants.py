"""Tenants whose deletion cascades through rows under a sum rule, with all that a row can have."""

from typing import NamedTuple

from tests.system.model.features.base import Feature, operation
from tests.system.model.features.slots import check_versions

BATCH = 9
TWIN = 10
"""An account's twin has the same fields, under a key that is this much higher."""
HOUR_MS = 3_600_000

BY_ACCOUNT = "references(account -> $_accounts, cascade)"
BY_ORG = "references(org -> $_orgs, cascade)"
LINKS = (
    BY_ACCOUNT,
    f"{BY_ACCOUNT}, references(org -> $_orgs)",
    f"{BY_ORG}, references(account -> $_accounts)",
    f"{BY_ORG}, {BY_ACCOUNT}",
)


class Account(NamedTuple):
    id: int
    org: str
    used: int


class Usage(NamedTuple):
    org: str
    account: int
    units: int


class Tenants(Feature):
    """An org has accounts, which have usage and seats. Usage has a state and retained receipts."""

    strong = True
    limits = frozendict(POSTGRES_KEY_LOCKS=2, CASCADE_PAGE_KEYS=4)

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.links, self.sums_by_field = rng.choice(LINKS), rng.random() < 0.5
        self.versioned = rng.random() < 0.3
        self.reads_clock = backend.timed and rng.random() < 0.5
        self.retain = 400 if self.reads_clock else HOUR_MS
        self.inspected_tables = [(name, "#changes")] if self.versioned else []
        self.orgs, self.accounts, self.usage, self.seats = set(), {}, {}, set()
        self.versions = []
        self.billed = {}
        """For each billed row, the call that has deleted it, or None. Its commit ends the state."""
        self.has_deleted_retained_row = False
        self.receipts = {}
        """The usage of each receipt, and the time of its writing."""

    def declarations(self, event):
        own = "a.id" if self.sums_by_field else "key"
        return f"""memory {{
            $_orgs: Map<String, Int>
            $_accounts: Map<Int, Account> [{BY_ORG}]
            $: Map<Int, Usage> [{"versioned, " if self.versioned else ""}{self.links}]
            $_seats: Map<(Int, Int), Bool> [references(_key[0] -> $_accounts, cascade)]
            $_receipts: Map<Int, Receipt> [retain({self.retain}ms), references(usage -> $, cascade)]
            }}
            state $_billing [rows($)] {{\ninitial: fresh\nfresh -> billed\n}}
            rule "used" [enforced] for (key, a) in $_accounts {{
            a.used == ($.values |> filter(u => u.account == {own}) |> sum_by("units"))
            }}
            on _$_charge(key: Int, units: Int) {{
            let a = $_accounts[key]
            if a != () {{ $_accounts.set(key, {{ ...a, used: a.used + units }}) }}
            }}
            on _$_close_and_fail(org: String) {{
            $_orgs.delete(org)
            require org == "" else 409 "undone"
            }}
            on _$_put(id: Int, org: String, account: Int, units: Int) {{
            let old = $[id]
            if old != () {{ _$_charge(old.account, -old.units) }}
            $.set(id, {{ id, org, account, units, note: "{{org}} x{{units}}" }})
            _$_charge(account, units)
            }}"""

    def other_cells(self):
        return """cell type Account { id: Int, org: String, used: Int }
            cell type Usage { id: Int, org: String, account: Int, units: Int, note: String }
            cell type Receipt { usage: Int }"""

    def broken_rule(self):
        if self.has_deleted_retained_row:
            return "retain"
        rows = self.usage.values()
        for key, account in self.accounts.items():
            own = account.id if self.sums_by_field else key
            if account.used != sum(row.units for row in rows if row.account == own):
                return "used"
        if any(row.account not in self.accounts for row in rows):
            return "account"
        has_orphan = "org ->" in self.links and any(row.org not in self.orgs for row in rows)
        return "org" if has_orphan else ""

    def check_end(self, now, tables):
        if self.versioned:
            records = tables[self.name, "#changes"]
            check_versions(self.name, records, self.versions, lambda row: row["units"])

    def _charge(self, key, units):
        if account := self.accounts.get(key):
            self.accounts[key] = account._replace(used=account.used + units)

    def _put(self, key, row):
        if old := self.usage.get(key):
            self._charge(old.account, -old.units)
            self.versions.append([str(key), old.units])
        else:
            self.billed.pop(key, None)
        self.usage[key] = row
        self._charge(row.account, row.units)

    def _cascade(self, call, accounts, org=None):
        """Delete some accounts, and the rows that refer to them or to `org`."""
        doomed = {
            key
            for key, row in self.usage.items()
            if (BY_ACCOUNT in self.links and row.account in accounts)
            or (BY_ORG in self.links and row.org == org)
        }
        receipts = {key: at for key, (usage, at) in self.receipts.items() if usage in doomed}
        for key, written in receipts.items():
            # A rejected call reports the time 0, so any receipt explains its rejection.
            self.has_deleted_retained_row |= call.now < written + self.retain
            del self.receipts[key]
        for key in doomed:
            self.versions.append([str(key), self.usage.pop(key).units])
        for key in accounts:
            del self.accounts[key]
        self.seats = {seat for seat in self.seats if seat[0] not in accounts}
        self.billed |= dict.fromkeys(doomed & self.billed.keys(), call.n)

    @operation(
        f"""$_orgs.set(k, 1)
        $_accounts.set(v, {{ id: v, org: k, used: $_accounts[v]?.used ?? 0 }})
        $_seats.set((v, n % 3), true)
        for id in range(v * {BATCH}, (v + 1) * {BATCH}) {{ _$_put(id, k, v, (id + n) % 3) }}""",
        writes=True,
    )
    def fill(self, call):
        self.orgs.add(call.k)
        used = self.accounts[call.v].used if call.v in self.accounts else 0
        self.accounts[call.v] = Account(call.v, call.k, used)
        self.seats.add((call.v, call.n % 3))
        for key in range(call.v * BATCH, (call.v + 1) * BATCH):
            self._put(key, Usage(call.k, call.v, (key + call.n) % 3))

    @operation(
        f"""let id = {BATCH} + n % {7 * BATCH}
        if $_orgs.has(k) && $_accounts.has(v) {{ _$_put(id, k, v, 2) }}""",
        writes=True,
    )
    def move(self, call):
        if call.k in self.orgs and call.v in self.accounts:
            self._put(BATCH + call.n % (7 * BATCH), Usage(call.k, call.v, 2))

    @operation(
        f"""let id = v * {BATCH}
        if $.has(id) && get_status(id) == "fresh" {{ transition(id, "billed") }}
        if $.has(id) && n % 3 == 0 {{ $_receipts.set(0, {{ usage: id }}) }}""",
        writes=True,
    )
    def bill(self, call):
        if call.v * BATCH in self.usage:
            self.billed[call.v * BATCH] = None
            if call.n % 3 == 0:
                self.receipts[0] = call.v * BATCH, call.now

    @operation(
        f"""let a = $_accounts[v]
        if a != () && n % 3 == 0 {{ $_accounts.set(v + {TWIN}, a) }}
        if n % 3 != 0 {{ for key in range({TWIN}, {TWIN + 8}) {{ $_accounts.delete(key) }} }}
        ()""",
        writes=True,
    )
    def twin(self, call):
        if call.n % 3:
            self.accounts = {key: row for key, row in self.accounts.items() if key < TWIN}
        elif call.v in self.accounts:
            self.accounts[call.v + TWIN] = self.accounts[call.v]

    @operation("$_orgs.delete(k)", writes=True)
    def close_org(self, call):
        if call.k not in self.orgs:
            return False
        self._cascade(call, {key for key, a in self.accounts.items() if a.org == call.k}, call.k)
        self.orgs.remove(call.k)
        return True

    @operation("(try { _$_close_and_fail(k) }).error != ()", writes=True)
    def close_and_undo(self, call):
        return True

    @operation("$_accounts.delete(v)", writes=True)
    def close_account(self, call):
        if call.v not in self.accounts:
            return False
        self._cascade(call, {call.v})
        return True

    @operation(
        """let a = $_accounts[v]
        $_accounts.delete(v)
        if a != () { $_accounts.set(v, { ...a, used: a.used * (n % 2) }) }""",
        writes=True,
    )
    def reopen(self, call):
        if account := self.accounts.get(call.v):
            self._cascade(call, {call.v})
            self.accounts[call.v] = account._replace(used=account.used * (call.n % 2))

    @operation(
        """let matches = $.values |> text_search("x1 {k}", "note") |> map(u => u.id)
        [sort(matches), $.values |> count(u => u.units == 2), $.len]"""
    )
    def search(self, call):
        matches = [key for key, row in self.usage.items() if (row.org, row.units) == (call.k, 1)]
        units = [row.units for row in self.usage.values()]
        return [sorted(matches), units.count(2), len(units)]

    @operation(
        f"""let accounts = $_accounts.values |> map(a => [a.id, a.org, a.used])
        let usage = $.values |> map(u => [u.id, u.org, u.account, u.units])
        let seats = $_seats.keys |> map(key => [key[0], key[1]])
        let billed = range(1, 8) |> filter(at => get_status(at * {BATCH}) == "billed")
        [$_orgs.keys, accounts, usage, seats, billed, $_receipts.values |> map(r => r.usage)]"""
    )
    def contents(self, call):
        return [
            sorted(self.orgs),
            [list(account) for _, account in sorted(self.accounts.items())],
            [[key, *row] for key, row in sorted(self.usage.items())],
            sorted(map(list, self.seats)),
            sorted(key // BATCH for key, end in self.billed.items() if end in (None, call.n)),
            [usage for usage, _ in self.receipts.values()],
        ]
