"""Writes that name their causes. No reader may see a write without them."""

from tests.system.model.features.base import Feature, operation


class Causes(Feature):
    commutes = True
    causal = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.keys = set()

    def declarations(self, event):
        return "memory { $: Map<String, List> [persistent] }"

    @operation('$.set("{n}", $.keys)', writes=True)
    def write(self, call):
        self.keys.add(str(call.n))

    @operation("$.values |> flatten() |> filter(cause => !$.has(cause))", stable=True)
    def missing_causes(self, call):
        return []

    @operation("$.keys")
    def contents(self, call):
        return sorted(self.keys)
