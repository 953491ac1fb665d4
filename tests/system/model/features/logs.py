"""A slot that is used as a log."""

from tests.system.model.features.base import Feature, operation


class Log(Feature):
    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.records = []

    def declarations(self, event):
        return "memory { $: List<Int> [persistent] }"

    @operation("$.append(n)", writes=True)
    def append(self, call):
        self.records.append(call.n)

    @operation("$.list |> slice(-2)")
    def latest(self, call):
        return self.records[-2:]

    @operation("$.len")
    def length(self, call):
        return len(self.records)

    @operation("$.list")
    def contents(self, call):
        return list(self.records)
