"""A workload of orders charged through an external provider: none is lost or charged twice."""

from collections import Counter
from collections.abc import Sequence
from random import Random

from somart.sim.client_operations import UNKNOWN
from somart.sim.cluster_node import SimulatedMember
from tests.system.simulation.bundled import Bundled, Choice
from tests.system.simulation.strong_clients import SHORT_LOG


class Payments(Bundled):
    """Checks that each accepted order ends as paid or declined on all nodes.

    Despite crashes, no order is charged under two keys, and no declined order is charged.
    """

    name = "payments"

    def choose(self, rng: Random, number: int) -> Choice:
        return "Shop", "pay", (f"o{number}",)

    def verdict(self) -> Sequence[str]:
        wrong = list(super().verdict()) or self._unfinished()
        if not wrong:
            self._count()
        return wrong

    def _unfinished(self) -> list[str]:
        wrong = []
        taken = {o.args[0] for o in self.results("pay")}
        perhaps = {o.args[0] for o in self.results("pay", status=UNKNOWN)}
        charged = Counter(asked.body["id"] for asked in self.simulation.outside.done.values())
        wrong += [f"charged twice: {id}" for id, times in charged.items() if times > 1]
        wrong += [f"charged unasked: {id}" for id in charged if id not in taken | perhaps]
        for member in self.processes():
            wrong += [f"left over: {member.id} has {row}" for row in _stored(member)]
            states = dict(member.app.engine.table("Shop.#machine.order", None).scan())
            for id in sorted(taken | charged.keys() | perhaps & states.keys()):
                state = states[id].value if id in states else "new"
                wanted = "refused" if id.endswith("0") else "paid"
                if state != wanted:
                    wrong.append(f"unfinished: {member.id} has {id} {state}")
                elif id not in charged:
                    wrong.append(f"{state}, and nobody was asked: {id}")
        return wrong

    def _count(self) -> None:
        asked = len(self.simulation.outside.requests)
        self.figures["asked again"] += asked - len(self.simulation.outside.done)
        self.figures["orders"] += len(self.results("pay"))
        self.figures["told again"] += sum(self._told()) - len(self._told())

    def _told(self) -> list[int]:
        first = self.processes()[0]
        told = first.app.engine.table("Shop.told", None)
        return [entry.value for _, entry in told.scan()]


def _stored(member: SimulatedMember) -> list[str]:
    """The calls that wait still."""
    tables = member.app.outboxes.values()
    return [str(entry.value) for table in tables for _, entry in table.scan()]


class CausalPayments(Payments):
    name = "causal_payments"


class StrongPayments(Payments):
    """With a single log, each outcome is delivered exactly once."""

    name = "strong_payments"
    service = SHORT_LOG

    def _unfinished(self) -> list[str]:
        often = [times for times in self._told() if times != 1]
        return super()._unfinished() or [f"told {times} times" for times in often]
