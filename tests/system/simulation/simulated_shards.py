"""Runs the two-phase commit on simulated databases, under virtual time and seeded faults.

Requests and responses are delayed and lost, databases crash, and nodes are suspended and killed.
Usage for a long campaign: `simulated_shards.py SEEDS`.
"""

import sys
from contextlib import suppress
from itertools import count
from random import Random

import trio
import trio.testing

from somart.core.errors import UNAVAILABLE, UNKNOWN, SomaError
from somart.core.storage.interface import Conflict
from somart.postgres.sharded import two_phase
from somart.sim.trio_scheduler import deterministic_scheduling

NAMES, KEYS, BALANCE, PATIENCE, SECONDS = "123", 2, 100, 0.3, 8


class Database:
    """Rows are (value, version). An open or prepared transaction is in `holders` with its locks."""

    def __init__(self, world):
        self.world, self.is_up = world, True
        self.rows = dict.fromkeys(range(KEYS), (BALANCE, "initial"))
        self.holders, self.gids, self.decisions, self.applied = [], {}, {}, set()

    def crash(self):
        self.is_up = False
        self.holders = [part for part in self.holders if part in self.gids.values()]

    async def request(self, action, kind=UNAVAILABLE):
        """Run `action` on the server. A lost request may still arrive, unless it is fenced."""
        await self.world.delay()
        if not self.is_up or self.world.is_lost():
            raise SomaError("no connection", UNAVAILABLE)
        result = await action()
        await self.world.delay()
        if self.world.is_lost():
            raise SomaError("no response", kind)
        return result

    async def lock(self, part):
        for _ in range(20):
            if not any(part.conflicts_with(holder) for holder in self.holders):
                break
            await trio.sleep(0.02)
        else:
            raise Conflict
        if not self.is_up:
            raise SomaError("no connection", UNAVAILABLE)
        if any(self.rows[key][1] != version for key, version in part.reads.items()):
            raise Conflict
        self.holders.append(part)

    def end(self, part, commit):
        if part not in self.holders:
            raise SomaError("the transaction is gone", UNAVAILABLE)
        self.holders.remove(part)
        self.gids = {gid: one for gid, one in self.gids.items() if one is not part}
        if commit and part.writes:
            self.rows.update((key, (value, part.token)) for key, value in part.writes.items())
            self.applied.add(part.token)

    # --- `two_phase.Site` ---

    async def _answer(self, compute):
        async def action():
            return compute()

        return await self.request(action)

    async def prepared(self):
        now = trio.current_time
        return await self._answer(
            lambda: {t: now() > p.at + t.timeout for t, p in self.gids.items()}
        )

    async def verdict(self, transaction):
        return await self._answer(lambda: bool(self.decisions.setdefault(transaction.token, ())))

    async def finish(self, transaction, commit):
        await self._answer(lambda: self.end(self.gids.get(transaction), commit))

    async def commits(self):
        return await self._answer(lambda: {k: v for k, v in self.decisions.items() if v})

    async def forget(self, tokens):
        await self._answer(lambda: [self.decisions.pop(token, None) for token in tokens])


class Part:
    """A `two_phase.Part`."""

    def __init__(self, name, database, token):
        self.name, self.database, self.token = name, database, token
        self.reads, self.writes, self.at = {}, {}, 0.0

    def conflicts_with(self, other):
        return self.reads.keys() & other.writes.keys() or self.writes.keys() & other.reads.keys()

    def disconnect(self):
        if self not in self.database.gids.values():
            with suppress(SomaError):
                self.database.end(self, commit=False)

    async def lock(self):
        await self.database.request(lambda: self.database.lock(self))

    async def prepare(self, transaction):
        def prepare():
            if self not in self.database.holders:
                raise SomaError("the transaction is gone", UNAVAILABLE)
            self.database.gids[transaction], self.at = self, trio.current_time()

        await self.database._answer(prepare)

    async def finish(self, commit):
        await self.database._answer(lambda: self.database.end(self, commit))

    async def decide(self, transaction, others):
        async def action():
            await self.database.lock(self)
            is_aborted = self.token in self.database.decisions
            self.database.end(self, commit=not is_aborted)
            if is_aborted:
                raise Conflict
            if transaction is not None:
                self.database.decisions[self.token] = others

        await self.database.request(action, UNKNOWN)


class World:
    def __init__(self, seed, protocol):
        self.rng, self.protocol, self.has_faults = Random(seed), protocol, True
        self.databases = {name: Database(self) for name in NAMES}
        self.tokens = map(str, count())
        self.transfers = {}
        """By token, the databases of a transfer and what its client was told."""
        self.violations, self.audits = [], 0

    async def delay(self):
        is_suspended = self.has_faults and self.rng.random() < 0.02
        await trio.sleep(self.rng.uniform(0.001, 3 * PATIENCE if is_suspended else 0.02))

    def is_lost(self):
        return self.has_faults and self.rng.random() < 0.02

    async def read(self, names, keys):
        token, parts, values = next(self.tokens), [], []
        for name in names:
            parts.append(part := Part(name, database := self.databases[name], token))
            for key, (value, version) in await database._answer(
                lambda rows=database.rows: [(one, rows[one]) for one in keys]
            ):
                part.reads[key] = version
                values.append(value)
        return parts, values

    async def transfer(self, parts):
        names = sorted(self.rng.sample(NAMES, self.rng.choice((2, 3))))
        key = self.rng.randrange(KEYS)
        found, values = await self.read(names, [key])
        parts += found
        for part, value in zip(parts, values, strict=True):
            part.writes[key] = value + (1 - len(parts) if part is parts[0] else 1)
        token = parts[0].token
        self.transfers[token] = names, None
        try:
            await self.protocol.commit(two_phase.TransactionId(token, names[-1], PATIENCE), parts)
            self.transfers[token] = names, True
        except (Conflict, SomaError) as error:
            self.transfers[token] = names, None if getattr(error, "kind", "") == UNKNOWN else False

    async def audit(self, parts):
        found, values = await self.read(NAMES, range(KEYS))
        parts += found
        await self.protocol.validate(parts)
        self.audits += 1
        if sum(values) != BALANCE * KEYS * len(NAMES):
            self.violations.append(f"an audit saw a total of {sum(values)}")

    async def client(self, work):
        while self.has_faults:
            parts = []
            with (
                trio.move_on_after(self.rng.choice((self.rng.uniform(0, 0.2), SECONDS))),
                suppress(Conflict, SomaError),
            ):
                await work(parts)  # the node is killed at a random moment
            for part in parts:
                part.disconnect()
            await trio.sleep(self.rng.uniform(0, 0.2))

    async def recovery(self):
        while self.has_faults:
            await self.protocol.recover(NAMES, self.databases.get)
            await trio.sleep(self.rng.uniform(0, PATIENCE))

    async def crashes(self):
        while trio.current_time() < SECONDS:
            await trio.sleep(self.rng.uniform(0, 1))
            (database := self.databases[self.rng.choice(NAMES)]).crash()
            await trio.sleep(self.rng.choice((0.01, 0.01, 1.5 * PATIENCE)))
            database.is_up = True
        self.has_faults = False

    async def run(self):
        async with trio.open_nursery() as nursery:
            for task in (self.crashes, self.recovery, self.recovery):
                nursery.start_soon(task)
            for work in (self.transfer, self.transfer, self.audit, self.audit):
                nursery.start_soon(self.client, work)
        for _ in range(2):
            await trio.sleep(2 * PATIENCE)
            await self.protocol.recover(NAMES, self.databases.get)
        self.judge()

    def judge(self):
        for token, (names, told) in self.transfers.items():
            applied = {token in self.databases[name].applied for name in names}
            if len(applied) > 1 or told not in (None, *applied):
                self.violations.append(f"transfer {token}: told {told}, applied {applied}")
        for name, database in self.databases.items():
            if database.holders or any(database.decisions.values()):
                self.violations.append(f"database {name} has a transaction or a decision left")


def simulate(seed, protocol=two_phase):
    world = World(seed, protocol)
    with deterministic_scheduling(seed):
        trio.run(world.run, clock=trio.testing.MockClock(autojump_threshold=0))
    return world


if __name__ == "__main__":
    failed = {seed: v for seed in range(int(sys.argv[1])) if (v := simulate(seed).violations)}
    print(f"{sys.argv[1]} seeds, {len(failed)} with violations", *failed.items(), sep="\n")
    sys.exit(bool(failed))
