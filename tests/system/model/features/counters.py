"""Counters, including one hot row that every caller increments."""

from tests.system.model.features.base import Feature, operation


class Counters(Feature):
    commutes = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.counts = {}

    def declarations(self, event):
        return "memory { $: Map<String, Int> [persistent] }"

    @operation("$.set(k, ($.get(k) ?? 0) + v)", writes=True)
    def add(self, call):
        self.counts[call.k] = self.counts.get(call.k, 0) + call.v

    @operation('$.set("hot", ($.get("hot") ?? 0) + 1)\n$.get("hot")', writes=True)
    def draw(self, call):
        self.counts["hot"] = self.counts.get("hot", 0) + 1
        return self.counts["hot"]

    @operation("$.get(k)")
    def get(self, call):
        return self.counts.get(call.k)

    @operation("$.keys |> map(key => [key, $.get(key)])")
    def contents(self, call):
        return [[key, count] for key, count in sorted(self.counts.items())]
