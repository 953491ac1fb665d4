"""Which pairs of types, key types, constructs and laws have met in one trial."""

from collections import Counter
from itertools import combinations

from tests.system.model.laws.constructs import CONSTRUCTS
from tests.system.model.laws.transformations import LAWS
from tests.system.model.laws.value_types import KEY_TYPES, TYPES, tuple_of

TRAITS = (
    *(f"type {name}" for name in TYPES),
    *(f"key {tuple_of(parts)}" for parts in KEY_TYPES),
    *(f"{presence} field" for presence in ("required", "optional", "default")),
    *CONSTRUCTS,
    *LAWS,
)


class PairCoverage:
    def __init__(self):
        self.trials = Counter()
        """The number of trials that had each trait."""
        self.pairs = set()

    def add(self, trial):
        traits = sorted({*trial.program.traits, *trial.laws}, key=TRAITS.index)
        self.trials.update(traits)
        self.pairs.update(combinations(traits, 2))

    def missing(self):
        """Return the pairs that the laws allow and no trial has had."""
        return [
            (first, second)
            for first, second in combinations(TRAITS, 2)
            if (first, second) not in self.pairs
            and not (second in LAWS and first in LAWS[second].excludes)
        ]

    def report(self):
        missing, partners = self.missing(), {}
        for first, second in missing:
            partners.setdefault(second, []).append(first)
        lines = ["trials by law: " + ", ".join(f"{name} {self.trials[name]}" for name in LAWS)]
        lines.append(f"pairs covered: {len(self.pairs)} of {len(self.pairs) + len(missing)}")
        lines += [f"  {name} never met: {'; '.join(rest)}" for name, rest in partners.items()]
        return "\n".join(lines)
