"""Indexed queries, on a slot that holds one priority queue for each key."""

import json

from tests.system.model.features.base import KEYS, Feature, operation


class Queue(Feature):
    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.rows = {}

    def declarations(self, event):
        return """memory { $: Map<String, Map> [persistent] }
            on _$_all(k: String) {
                $.values |> filter(r => r.queue == k) |> sort_by("rank") |> take(1000)
            }"""

    def ranked(self, queue):
        """Return a queue's rows by rank, and by key where ranks are equal."""
        rows = [row for row in self.rows.values() if row["queue"] == queue]
        return sorted(rows, key=lambda row: (row["rank"], row["id"]))

    @operation('$.set("{n}", { id: "{n}", queue: k, rank: v })', writes=True)
    def push(self, call):
        self.rows[str(call.n)] = {"id": str(call.n), "queue": call.k, "rank": call.v}

    @operation(
        """let row = $.values |> filter(r => r.queue == k) |> sort_by("rank") |> first()
        if row == () { return () }
        $.delete(row.id)
        row.id""",
        writes=True,
    )
    def pop(self, call):
        rows = self.ranked(call.k)
        return self.rows.pop(rows[0]["id"])["id"] if rows else None

    @operation(
        """if ($.values |> count(r => r.queue == k)) >= 3 { return false }
        $.set("{n}", { id: "{n}", queue: k, rank: v })
        true""",
        writes=True,
    )
    def push_if_short(self, call):
        if len(self.ranked(call.k)) >= 3:
            return False
        self.rows[str(call.n)] = {"id": str(call.n), "queue": call.k, "rank": call.v}
        return True

    @operation(
        """let row = $.values |> find(r => r.rank == v)
        if row == () { return () }
        $.set(row.id, { ...row, queue: k, rank: v + 1 })
        row.id""",
        writes=True,
    )
    def move(self, call):
        key = min((key for key, row in self.rows.items() if row["rank"] == call.v), default=None)
        if key is not None:
            self.rows[key] = {"id": key, "queue": call.k, "rank": call.v + 1}
        return key

    @operation("""$.values |> filter(r => r.queue == k && r.rank >= v)
            |> sort_by("rank") |> take(2) |> map(r => r.id)""")
    def peek(self, call):
        return [row["id"] for row in self.ranked(call.k) if row["rank"] >= call.v][:2]

    @operation(f"[$.values, {json.dumps(KEYS)} |> map(queue => _$_all(queue))]")
    def contents(self, call):
        """Return all rows twice: from a scan, and from the index."""
        return [[self.rows[key] for key in sorted(self.rows)], list(map(self.ranked, KEYS))]
