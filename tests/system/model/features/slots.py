"""A slot with a random combination of `ttl`, `capacity`, `evict`, `immutable`, `versioned` and an
invariant."""

from collections import Counter

from tests.system.model.features.base import Feature, Rejected, expect, operation

VERSIONS = 4
"""The number of previous values that a `versioned` row retains while the model tests run."""


class Slot(Feature):
    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.ttl = rng.choice([None, 400, 2500]) if backend.timed else None
        self.capacity = rng.choice([None, None, 3, 4])
        self.evicts = self.capacity is not None and rng.random() < 0.5
        if self.ttl and backend.consistency == "strong":
            self.evicts = False  # an expired key that is set before the sweep keeps its old place
        self.versioned = rng.random() < 0.4
        self.immutable = not (self.evicts or self.versioned) and rng.random() < 0.4
        self.max_total = rng.choice([None, None, 18])
        self.reads_clock = self.ttl is not None
        self.inspected_tables = [(name, "#changes")] if self.versioned else []
        self.rows = {}
        """Each key's value and time of writing, in the order of insertion."""
        self.versions = []

    def declarations(self, event):
        properties = ["persistent"]
        properties += [f"ttl({self.ttl}ms)"] if self.ttl else []
        properties += [f"capacity({self.capacity})"] if self.capacity else []
        properties += ["evict(fifo)"] if self.evicts else []
        properties += ["immutable"] if self.immutable else []
        properties += ["versioned"] if self.versioned else []
        total = "($.values |> reduce(0, (acc, val) => acc + val))"
        invariant = f"\ninvariant [local] {total} <= {self.max_total}" if self.max_total else ""
        return f"memory {{\n$: Map<String, Int> [{', '.join(properties)}]{invariant}\n}}"

    def operations(self):
        found = super().operations()
        if self.evicts:  # a key that one commit deletes and sets again keeps its place in the order
            del found["delete"]
        return found

    def visible(self, now, rows=None):
        rows = self.rows if rows is None else rows
        return {k: v for k, (v, at) in rows.items() if not self.ttl or now < at + self.ttl}

    def commit(self, rows, call):
        """Replace all rows after a write to `call.k`, unless that violates the invariant."""
        if self.max_total and sum(self.visible(call.now, rows).values()) > self.max_total:
            raise Rejected
        if call.k in (before := self.visible(call.now)):
            self.versions.append([call.k, before[call.k]])
        self.rows = rows

    def write(self, call, value):
        rows, visible = dict(self.rows), self.visible(call.now)
        if call.k in visible and self.immutable:
            raise Rejected
        if call.k not in visible:
            rows.pop(call.k, None)
            while self.capacity and len(others := self.visible(call.now, rows)) >= self.capacity:
                if not self.evicts:
                    raise Rejected
                del rows[next(iter(others))]
        rows[call.k] = value, call.now
        self.commit(rows, call)

    @operation("$.set(k, v)", writes=True, may_fail=True)
    def set(self, call):
        self.write(call, call.v)

    @operation("$.set(k, ($.get(k) ?? 0) + 1)", writes=True, may_fail=True)
    def increment(self, call):
        self.write(call, self.visible(call.now).get(call.k, 0) + 1)

    @operation("$.delete(k)", writes=True, may_fail=True)
    def delete(self, call):
        if call.k not in self.visible(call.now):
            return False
        self.commit({key: row for key, row in self.rows.items() if key != call.k}, call)
        return True

    @operation("$.get(k)")
    def get(self, call):
        return self.visible(call.now).get(call.k)

    @operation("$.len")
    def length(self, call):
        return len(self.visible(call.now))

    @operation("$.keys |> filter(key => key > k) |> take(2)")
    def page(self, call):
        return sorted(key for key in self.visible(call.now) if key > call.k)[:2]

    @operation("[$.keys, $.values]")
    def contents(self, call):
        visible = self.visible(call.now)
        return [sorted(visible), [visible[key] for key in sorted(visible)]]

    def check_end(self, now, tables):
        if self.versioned:
            check_versions(self.name, tables[self.name, "#changes"], self.versions)


def check_versions(slot, changes, versions, part=lambda value: value):
    """Compare the stored `changes` of a slot with the key and a `part` of each replaced value."""
    records = [record for record in changes if "value" in record]
    for key in {key for key, _ in versions} | {record["key"] for record in records}:
        # Versions are in the order of their nodes' clocks, and are trimmed in the background.
        own = [record for record in records if record["key"] == key]
        stored = Counter(part(record["value"]) for record in own if "created" not in record)
        replaced = Counter(value for row, value in versions if row == key)
        expect(
            stored <= replaced and (stored == replaced or len(own) >= VERSIONS),
            f"versions: {slot} retains {stored} of {replaced} for {key}",
        )
