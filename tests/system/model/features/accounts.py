"""Transactions that read one key and write another, where write skew would show."""

import json

from tests.system.model.features.base import KEYS, Feature, Rejected, operation

OPENING_BALANCE = 10


class Accounts(Feature):
    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.balances = {}

    def declarations(self, event):
        return f"""memory {{
            $: Map<String, Int> [persistent]
            invariant ($.get(_key) ?? 0) >= 0
            }}
            on _$_other(v: Int) {{ {json.dumps(KEYS)}[v % {len(KEYS)}] }}
            on _$_of(k: String) {{ $.get(k) ?? {OPENING_BALANCE} }}"""

    def balance(self, key):
        return self.balances.get(key, OPENING_BALANCE)

    @operation(
        """$.set(_$_other(v), _$_of(_$_other(v)) + v)
        $.set(k, _$_of(k) - v)
        _$_of(k)""",
        writes=True,
        may_fail=True,
    )
    def transfer(self, call):
        other = KEYS[call.v % len(KEYS)]
        after = {**self.balances, other: self.balance(other) + call.v}
        after[call.k] = after.get(call.k, OPENING_BALANCE) - call.v
        if after[call.k] < 0:
            raise Rejected
        self.balances = after
        return after[call.k]

    @operation("let copy = _$_of(_$_other(v)) + 1\n$.set(k, copy)\ncopy", writes=True)
    def copy(self, call):
        self.balances[call.k] = self.balance(KEYS[call.v % len(KEYS)]) + 1
        return self.balances[call.k]

    @operation("$.set(k, n + 1)", writes=True)
    def overwrite(self, call):
        self.balances[call.k] = call.n + 1

    @operation("$.delete(k)", writes=True)
    def close(self, call):
        return self.balances.pop(call.k, None) is not None

    @operation("[_$_of(k), _$_of(_$_other(v))]")
    def pair(self, call):
        return [self.balance(call.k), self.balance(KEYS[call.v % len(KEYS)])]

    @operation("$.keys |> map(key => [key, $.get(key)])")
    def contents(self, call):
        return [[key, balance] for key, balance in sorted(self.balances.items())]
