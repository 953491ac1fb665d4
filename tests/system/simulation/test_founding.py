"""Nodes with the seeds of the generated files found one cluster, in any order and after any loss.

Membership, handshakes and the survey's verdict are the production code. The script stands in for
the process, which restarts the first seed as a founder.
"""

import re
from functools import cache
from itertools import permutations

import pytest

from somac.deploy import deployment_spec, files_for
from somac.load import load_text
from somac.manifest import Manifest
from somart.cluster.membership.seed_survey import undecided_seeds
from somart.core.protocols.wire.cluster_config import ClusterConfig
from tests.support.programs import compile_program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

PROGRAM = """
cell Seats {
    memory { buyers: Map<String, String> [persistent] }
    scale { replicas: 3, consistency: LEVEL, tolerance: 1 }
    on buy(seat: String) { buyers.set(seat, "ann") }
}
"""
CONFIG = ClusterConfig().adjusted({"heartbeat_ms": 1_000, "dead_ms": 5_000, "forget_ms": 8_000})


@cache
def deployment(platform, consistency):
    """Return the compiled program, and the seeds in its generated file."""
    program = load_text(PROGRAM.replace("LEVEL", consistency), "app.cell").program
    files = files_for(platform, deployment_spec(program, Manifest(), "app", "app.cell"))
    (seeds,) = re.findall(r"SOMA_SEEDS(?::|\s+value:) (\S+)", files[f"{platform}.yaml"])
    return compile_program(program), seeds.split(",")


class SeededStage(Stage):
    """Three machines that share a list of seeds. `foundings` counts the clusters."""

    def __init__(self, platform, consistency):
        spec, seeds = deployment(platform, consistency)
        super().__init__(spec, len(seeds), seed=3, config=CONFIG)
        self.foundings = 0
        for machine, address in zip(self.machines, seeds, strict=True):
            machine.move(address)
            machine.enlisted, machine.seeds = False, tuple(s for s in seeds if s != address)

    def launch(self, machine):
        machine.enlisted = True
        machine.start()

    async def wait(self, milliseconds):
        for _ in range(0, milliseconds, 100):
            await super().wait(100)
            self._survey(*self.machines)

    def _survey(self, first, *others):
        def is_newcomer(machine):
            return machine.process is not None and machine.process.cluster_identity.newcomer

        if not is_newcomer(first):
            return
        failures = {
            seed.address: seed.process.cluster_identity.judge(seed.hello(""), first.hello(""))
            for seed in filter(is_newcomer, others)
        }
        if not undecided_seeds(first.seeds, failures):
            self.foundings += 1
            first.wipe()
            seeds, first.seeds = first.seeds, ()
            first.start()
            first.seeds = seeds

    def is_whole(self, consistency):
        members = [self.member(machine) for machine in self.machines]
        has_voters = consistency != "strong" or all(len(self.voters(m)) == 3 for m in self.up)
        names = {member.cluster_identity.name for member in members}
        return (
            has_voters and len(names) == 1 and all(len(m.membership.live()) == 3 for m in members)
        )

    def has_the_sale(self, machine):
        return self.member(machine).app.engine.table("Seats.buyers", None).visible() == 1


def cases():
    """Yield every case. Those that run by default cover each order and each loss once."""
    losses = [(lost, is_removed) for lost in range(3) for is_removed in (False, True)]
    setups = [(p, c) for p in ("kubernetes", "compose") for c in ("strong", "eventual")]
    for o, order in enumerate(permutations(range(3))):
        for n, loss in enumerate(losses):
            for s, setup in enumerate(setups):
                marks = () if o == n and s == (n + 3) % 4 else pytest.mark.soak
                yield pytest.param(*setup, order, *loss, marks=marks)


@pytest.mark.parametrize(("platform", "consistency", "order", "lost", "is_removed"), [*cases()])
def test_a_cluster_is_founded_once(platform, consistency, order, lost, is_removed):
    async def script(stage):
        for number in order:
            await stage.wait(3_000)
            assert stage.foundings == 0
            stage.launch(stage.machines[number])
        await stage.until(lambda: stage.is_whole(consistency))
        victim, witness = stage.machines[lost], stage.machines[lost - 1]
        name = stage.member(witness).cluster_identity.name
        await stage.ask(victim, "buy", "12A")
        await stage.until(lambda: all(map(stage.has_the_sale, stage.machines)))
        await stage.wait(1_000)
        victim.wipe()
        if is_removed:
            await stage.until(lambda: victim.name not in stage.member(witness).membership.ring.ids)
        others = [machine for machine in stage.machines if machine is not victim]
        for machine in others:  # the replacement must outwait an outage of the rest
            machine.crash()
        victim.start()
        await stage.wait(5_000)
        for machine in others:
            machine.start()
        await stage.until(lambda: stage.is_whole(consistency) and stage.has_the_sale(victim))
        assert (stage.foundings, stage.member(victim).cluster_identity.name) == (1, name)

    SeededStage(platform, consistency).direct(script)


def test_members_remember_a_removed_founder_when_they_restart():
    async def script(stage):
        founder, *others = stage.machines
        for machine in stage.machines:
            stage.launch(machine)
        await stage.until(lambda: stage.is_whole("strong"))
        founder.wipe()
        await stage.until(
            lambda: all(len(stage.member(m).membership.ring.ids) == 2 for m in others)
        )
        await stage.wait(1_000)
        for machine in others:
            machine.crash()
            machine.start()
        await stage.wait(1_000)
        assert [machine.hello(founder.address).seeks for machine in others] == [founder.name] * 2

    SeededStage("compose", "strong").direct(script)
