"""Finite transition systems that model a state machine on several replicas.

Both systems start from every state in which all replicas agree, and decide with the runtime's own
code in `core.protocols.conflict_resolution`. Messages may be reordered, delayed or duplicated. A
cut link holds messages back until it heals. With two replicas their only link may be cut; with
three, all links of one replica. One replica may crash once, and rejoins with the data that it has
stored. A client may read from any replica: under `causal` with a token for what it has seen, and
under `strong` only from a replica that has applied the whole log.

A machine has tens of thousands of states, so states are plain tuples and steps are memoized.
Replicas differ only in their names, which break ties, and the clocks can produce any timestamp
order without a tie. It is therefore enough for the first replica to take the first step (symmetry
reduction).
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from somart.core.protocols.conflict_resolution import (
    BEGINNING,
    HlcTimestamp,
    LwwRegister,
    covers,
    deliverable,
    find_conflicting_key,
    latest,
    tick,
)

from ..logic.kripke import Kripke, members

NOBODY = -1  # No replica is down, but one may still crash.
CRASHED = -2  # The crash is over. CRASHED - r means that it was replica r.
WHOLE = -1  # No link is cut. Otherwise, the number of the isolated replica.
CLOCKS = (0, 1)  # Clock readings: behind or ahead of the other replicas.

Finding = tuple[Hashable, ...]
Findings = tuple[Finding, ...]
Action = tuple[str | int, ...]  # The event, its replica and the states involved.
Client = tuple[int, int, int]  # The last state seen, the token, the started watches.
NO_CLIENT: Client = (-1, 0, 0)


class SafetyMonitor(NamedTuple):
    """A safety property (a *watch*): no replica shows `forbidden`, ever or after `start`."""

    forbidden: int
    start: int | None = None


class ModelBounds(NamedTuple):
    """The bounds of a model: the numbers of replicas and transitions, and its optional events."""

    replicas: int
    transitions: int
    crash: bool = False
    client: bool = False
    cuts: bool = True


class HistoryObserver:
    """A checker of replica histories against the graph and the user's safety properties."""

    def __init__(self, graph: Kripke, watches: Sequence[SafetyMonitor]) -> None:
        self.graph = graph
        self.watches = tuple(watches)
        self._known: dict[tuple[int, int, int], tuple[int, Findings, Findings]] = {}

    @cached_property
    def reachable_sets(self) -> list[bytearray]:
        """For each state, the states reachable in one or more steps."""
        return [self.graph.forward(targets) for targets in self.graph.successors]

    def starts(self, state: int) -> int:
        """Return the bitmask of the watches that `state` starts."""
        return sum(1 << k for k, watch in enumerate(self.watches) if watch.start == state)

    def observe_change(
        self, started: int, before: int, after: int
    ) -> tuple[int, Findings, Findings]:
        """Check that `after` may be shown after `before`.

        Return the started watches, the violations for a replica, and those for a client.
        """
        known = self._known.get((started, before, after))
        if known is None:
            wrong = tuple(self._wrong(started, before, after))
            description = tuple(("client", *finding) for finding in wrong)
            known = self._known[started, before, after] = (
                started | self.starts(after),
                wrong,
                description,
            )
        return known

    def _wrong(self, started: int, before: int, after: int) -> Iterator[Finding]:
        if after != before and not self.reachable_sets[before][after]:
            yield "backwards", before, after
        for k, watch in enumerate(self.watches):
            if watch.forbidden == after and (watch.start is None or started >> k & 1):
                yield "watch", k


class ReplicaSystem:
    """The base of both systems: partitions, initial states and action descriptions."""

    def __init__(self, observer: HistoryObserver, setting: ModelBounds) -> None:
        self.observer = observer
        self.setting = setting
        self.replicas = setting.replicas
        self.down = NOBODY if setting.crash else CRASHED - setting.replicas
        self.beginners = 1  # The number of replicas that may take the first step.
        # The replicas that can be isolated. With two, isolating either cuts the same link.
        self.cuttable = range(setting.replicas if setting.replicas > 2 else 1)
        if not setting.cuts:
            self.cuttable = range(0)

    def partition_steps(self, cut: int) -> Iterator[tuple[Action, int]]:
        """Yield each possible link change with the resulting value of `cut`."""
        if cut != WHOLE:
            yield ("heals", cut), WHOLE
        else:
            for at in self.cuttable:
                yield ("cut", at), at

    def beginning(self) -> Iterator[tuple[int, tuple[int, ...], Client]]:
        """Yield each state that replicas may agree on, with its started watches and client."""
        for state in members(self.observer.graph.reachable):
            started = self.observer.starts(state)
            client = (state, 1, started) if self.setting.client else NO_CLIENT
            yield state, (started,) * self.replicas, client

    def description(self, action: Action) -> str:
        """Describe an action."""
        return describe_action(action, self.observer.graph.names, self.replicas)


def describe_action(action: Action, names: Sequence[str], replicas: int) -> str:
    """Describe an action, numbering replicas from 1."""
    kind, at, *more = action
    step = " → ".join(names[int(state)] for state in more)
    if kind in ("cut", "heals"):
        links = f"the links of {int(at) + 1} are" if replicas > 2 else "the link is"
        return f"{links} {'cut' if kind == 'cut' else 'whole again'}"
    return WORDS[str(kind)].format(int(at) + 1, step)


def transitions_taken(actions: Iterable[Action | None]) -> list[tuple[int, int]]:
    """Return the transitions that client calls take among `actions`."""
    calls = [a for a in actions if a and a[0] in ("acknowledges", "proposes")]
    return [(int(source), int(target)) for _, _, source, target in calls]


WORDS = {
    "acknowledges": "{} acknowledges {}",
    "hears": "{} receives {}",
    "crashes": "{} crashes",
    "rejoins": "{} rejoins",
    "reads": "a client reads {1} at {0}",
    "proposes": "{} proposes {}",
    "takes": "the log accepts {1} from {0}",
    "refuses": "the log rejects {1} from {0}",
    "applies": "{} applies {}",
}


class AcknowledgedWrite(NamedTuple):
    """An acknowledged transition, with its node, its timestamp and the writes that it had seen."""

    node: int
    source: int
    target: int
    stamp: HlcTimestamp
    seen: int  # bitmask of indexes into the list of writes, including its own


# A state under `eventual` or `causal`:
# * the writes, as numbers in the system's table; the first is the agreed initial state
# * per replica: the index of the write shown, a bitmask of those received, the started watches
# * the crashed replica, the isolated replica, the client, and the last step's violations
Merging = tuple[
    tuple[int, ...], tuple[int, ...], tuple[int, ...], tuple[int, ...], int, int, Client, Findings
]


# The outcome of delivering a write: the action, the index of the write then shown, the states
# before and after if the delivered write wins, and any lost update.
Fate = tuple[Action, int, int, int, Findings]


def replaced(items: tuple[int, ...], at: int, item: int) -> tuple[int, ...]:
    return (*items[:at], item, *items[at + 1 :])


class MergeSystem(ReplicaSystem):
    """Replicas that acknowledge locally, exchange writes and merge by last writer wins."""

    def __init__(
        self, observer: HistoryObserver, setting: ModelBounds, causal: bool = False
    ) -> None:
        super().__init__(observer, setting)
        self.causal = causal
        self.table: list[AcknowledgedWrite] = []
        self._numbers: dict[AcknowledgedWrite, int] = {}
        self._writing: dict[tuple[int, int, int], list[tuple[Action, int, int]]] = {}
        self._fates: dict[tuple[int, int, int, int, int], Fate] = {}
        self._arriving: dict[tuple[tuple[int, ...], int], list[int]] = {}
        self._served: dict[tuple[tuple[int, ...], int, int], bool] = {}
        self._repeats: dict[tuple[int, ...], Findings] = {}

    def number(self, write: AcknowledgedWrite) -> int:
        """Return a write's number in the table, adding it if it is new."""
        found = self._numbers.setdefault(write, len(self.table))
        if found == len(self.table):
            self.table.append(write)
        return found

    def initial(self) -> Iterator[Merging]:
        for state, started, client in self.beginning():
            agreed = self.number(AcknowledgedWrite(-1, state, state, BEGINNING, 1))
            zeros, ones = (0,) * self.replicas, (1,) * self.replicas
            yield (agreed,), zeros, ones, started, self.down, WHOLE, client, ()

    def steps(self, now: Merging) -> list[tuple[Action, Merging]]:
        """Return each enabled action with its next state."""
        writes, shown, received, started, down, cut, client, _ = now
        found: list[tuple[Action, Merging]] = []
        begun = len(writes) > 1
        if down >= 0:
            back = (writes, shown, received, started, CRASHED - down, cut, client, ())
            found.append((("rejoins", down), back))
        elif down == NOBODY and 1 < len(writes) <= self.setting.transitions:
            for at in range(self.replicas):
                gone = (writes, shown, received, started, at, cut, client, ())
                found.append((("crashes", at), gone))
        if begun:
            for action, after in self.partition_steps(cut):
                found.append((action, (writes, shown, received, started, down, after, client, ())))
        for at in range(self.replicas):
            if at != down:
                if len(writes) <= self.setting.transitions and (begun or at < self.beginners):
                    self._writes(now, at, found)
                if begun:
                    self._deliveries(now, at, found)
        if client is not NO_CLIENT and begun:
            self._reads(now, found)
        return found

    def breaks(self, now: Merging) -> Findings:
        """Return the violations of a state and of the step that led to it."""
        shown, received = now[1], now[2]
        if received.count(received[0]) == len(received) and shown.count(shown[0]) != len(shown):
            return (*now[7], ("diverged",))
        return now[7]

    def repeats(self, now: Merging) -> Findings:
        """Report the last acknowledged transition if it duplicates one its replica had not seen.

        The replicas agree and nothing is lost, but the handler's effects have happened twice.
        """
        found = self._repeats.get(now[0])
        if found is None:
            *before, last = (self.table[number] for number in now[0])
            undelivered = [
                w for position, w in enumerate(before) if position and not last.seen >> position & 1
            ]
            found = self._repeats[now[0]] = _repeated(last, undelivered)
        return found

    def view(self, now: Merging) -> list[str]:
        """Return the name of the state that each replica shows."""
        names, writes, down = self.observer.graph.names, now[0], now[4]
        shown = [names[self.table[writes[position]].target] for position in now[1]]
        return ["(down)" if at == down else name for at, name in enumerate(shown)]

    def _writes(self, now: Merging, at: int, found: list[tuple[Action, Merging]]) -> None:
        writes, shown, received, started, down, cut, client, _ = now
        position = len(writes)
        seen = received[at] | 1 << position
        mine = writes[shown[at]]
        possible = self._writing.get((mine, at, seen))
        if possible is None:
            possible = self._writing[mine, at, seen] = list(self._possible(mine, at, seen))
        for action, number, target in possible:
            begun, wrong, _ = self.observer.observe_change(
                started[at], self.table[mine].target, target
            )
            following = (
                (*writes, number),
                replaced(shown, at, position),
                replaced(received, at, seen),
                replaced(started, at, begun),
                down,
                cut,
                client,
                wrong,
            )
            found.append((action, following))

    def _possible(self, mine: int, at: int, seen: int) -> Iterator[tuple[Action, int, int]]:
        """Yield the transitions that a replica may acknowledge, once per clock reading."""
        shown = self.table[mine]
        for target in self.observer.graph.successors[shown.target]:
            for clock in CLOCKS:
                stamp = tick(shown.stamp, clock, str(at + 1))
                write = AcknowledgedWrite(at, shown.target, target, stamp, seen)
                action = ("acknowledges", at, shown.target, target)
                yield action, self.number(write), target

    def _deliveries(self, now: Merging, at: int, found: list[tuple[Action, Merging]]) -> None:
        """Add the steps that deliver a write to replica `at`, including duplicates."""
        writes, shown, received, started, down, cut, client, _ = now
        mine, known = shown[at], received[at]
        arriving = self._arriving.get((writes, known))
        if arriving is None:
            arriving = self._arriving[writes, known] = self._deliverable(writes, known)
        for position in arriving:
            number = writes[position]
            if cut >= 0 and (cut == at) != (cut == self.table[number].node):
                continue
            fate = self._fates.get((writes[mine], mine, number, position, at))
            if fate is None:
                fate = self._resolve_conflict(writes[mine], mine, number, position, at)
            action, retained, before, after, wrong = fate
            if retained == mine and known >> position & 1:
                continue  # A duplicate delivery that changes nothing.
            if self.causal and self.table[number].seen & ~(known | 1 << position):
                wrong = (*wrong, ("early", before, after))
            begun = started
            if retained != mine:
                watches, bad, _ = self.observer.observe_change(started[at], before, after)
                wrong += bad
                begun = replaced(started, at, watches)
            shows = replaced(shown, at, retained)
            has = replaced(received, at, known | 1 << position)
            found.append((action, (writes, shows, has, begun, down, cut, client, wrong)))

    def _deliverable(self, writes: tuple[int, ...], known: int) -> list[int]:
        """Return the indexes of the writes deliverable to a replica that has those in `known`."""
        positions = range(1, len(writes))
        if not self.causal:
            return list(positions)
        delivered = self._counts(writes, known)
        made = [self.table[number] for number in writes]
        return [
            position
            for position in positions
            if deliverable(
                delivered, str(made[position].node), self._counts(writes, made[position].seen)
            )
        ]

    def _resolve_conflict(self, number: int, mine: int, other: int, position: int, at: int) -> Fate:
        """Return the outcome for a replica that shows one write and receives another."""
        here, there = self.table[number], self.table[other]
        retained = latest(LwwRegister(mine, here.stamp), LwwRegister(position, there.stamp)).value
        loser, lost, winner = (
            (here, mine, there) if retained == position else (there, position, here)
        )
        wrong: Findings = ()
        if not winner.seen >> lost & 1 and loser.target != winner.target:
            wrong = (("lost", loser.source, loser.target, winner.source, winner.target),)
        action = ("hears", at, there.source, there.target)
        fate = self._fates[number, mine, other, position, at] = (
            action,
            retained,
            here.target,
            there.target,
            wrong,
        )
        return fate

    def _reads(self, now: Merging, found: list[tuple[Action, Merging]]) -> None:
        """Add the client's reads from each replica that its token allows."""
        writes, shown, received, started, down, cut, (saw, token, watching), _ = now
        for at in range(self.replicas):
            if at == down or not self._can_serve(writes, received[at], token):
                continue
            after = self.table[writes[shown[at]]].target
            begun, _, wrong = self.observer.observe_change(watching, saw, after)
            client = (after, received[at] | token if self.causal else 1, begun)
            if client != now[6] or wrong:
                read = (writes, shown, received, started, down, cut, client, wrong)
                found.append((("reads", at, after), read))

    def _can_serve(self, writes: tuple[int, ...], known: int, token: int) -> bool:
        """Return whether a replica may serve the client. Under `causal` it must cover `token`."""
        served = self._served.get((writes, known, token))
        if served is None:
            has, wanted = self._counts(writes, known), self._counts(writes, token)
            served = self._served[writes, known, token] = not self.causal or covers(has, wanted)
        return served

    def _counts(self, writes: Sequence[int], which: int) -> dict[str, int]:
        """Return the version vector of the writes in the bitmask `which`."""
        found: dict[str, int] = {}
        for position, number in enumerate(writes):
            if position and which >> position & 1:
                node = str(self.table[number].node)
                found[node] = found.get(node, 0) + 1
        return found


class Proposal(NamedTuple):
    """A transition in flight to the log, with the revision that it is based on."""

    node: int
    source: int
    target: int
    revision: int


# A state under `strong`. The log holds only committed proposals, as rejected ones have no effect.
# * the agreed initial state, and the log
# * the proposals in flight (sorted; each may arrive any number of times), and the number made
# * per replica: the number of entries applied, and the started watches
# * the crashed replica, and the number of entries that it must apply before it serves again
# * the isolated replica, the client, and the last step's violations
Logging = tuple[
    int,
    tuple[Proposal, ...],
    tuple[Proposal, ...],
    int,
    tuple[int, ...],
    tuple[int, ...],
    int,
    int,
    int,
    Client,
    Findings,
]


class LogSystem(ReplicaSystem):
    """Replicas that propose each transition to one log and acknowledge it once it commits.

    Consensus, which makes the log the same for all, is assumed and not checked here. The log stays
    with the majority. An isolated replica can neither append to it nor learn from it, and with two
    replicas a cut isolates both.
    """

    def initial(self) -> Iterator[Logging]:
        zeros = (0,) * self.replicas
        for state, started, client in self.beginning():
            yield state, (), (), 0, zeros, started, self.down, 0, WHOLE, client, ()

    def breaks(self, now: Logging) -> Findings:
        """Return the violations of the step that led to a state."""
        return now[10]

    def repeats(self, now: Logging) -> Findings:
        """Report the last committed transition if an identical one committed since its revision.

        Compare-and-set should prevent this.
        """
        log = now[1]
        return _repeated(log[-1], log[log[-1].revision : -1]) if log else ()

    def view(self, now: Logging) -> list[str]:
        """Return the name of the state that each replica shows."""
        names, down = self.observer.graph.names, now[6]
        shown = [names[_state_after(now[0], now[1], length)] for length in now[4]]
        return ["(down)" if at == down else name for at, name in enumerate(shown)]

    def steps(self, now: Logging) -> list[tuple[Action, Logging]]:
        """Return each enabled action with its next state."""
        agreed, log, underway, made, applied, started, down, behind, cut, client, _ = now
        rest = (agreed, log, underway, made, applied, started)
        found: list[tuple[Action, Logging]] = []
        if down >= 0:
            back = (*rest, CRASHED - down, len(log), cut, client, ())
            found.append((("rejoins", down), back))
        if made:
            for action, after in self.partition_steps(cut):
                found.append((action, (*rest, down, behind, after, client, ())))
        self._append_steps(now, found)
        for at in range(self.replicas):
            if at == down:
                continue
            if not _recovering(down, behind, at, applied[at]):
                self._proposes(now, at, found)
                if (
                    client is not NO_CLIENT
                    and applied[at] == len(log)
                    and self.can_receive(cut, at)
                ):
                    self._reads(now, at, found)
            if applied[at] < len(log) and self.can_receive(cut, at):
                self._apply_steps(now, at, found)
            if down == NOBODY and applied[at]:
                fresh = replaced(applied, at, 0)  # It replays the log from the start.
                gone = (agreed, log, underway, made, fresh, started, at, behind, cut, client, ())
                found.append((("crashes", at), gone))
        return found

    def can_receive(self, cut: int, at: int) -> bool:
        """Return whether replica `at` can reach the majority."""
        return cut == WHOLE or (self.replicas > 2 and at != cut)

    def _proposes(self, now: Logging, at: int, found: list[tuple[Action, Logging]]) -> None:
        agreed, log, underway, made, applied, started, down, behind, cut, client, _ = now
        if made >= self.setting.transitions or (at >= self.beginners and not made):
            return
        value = _state_after(agreed, log, applied[at])
        for target in self.observer.graph.successors[value]:
            sent = tuple(sorted({*underway, Proposal(at, value, target, applied[at])}))
            after = (agreed, log, sent, made + 1, applied, started, down, behind, cut, client, ())
            found.append((("proposes", at, value, target), after))

    def _append_steps(self, now: Logging, found: list[tuple[Action, Logging]]) -> None:
        """Add the steps that commit a proposal, which must start from the state it replaces."""
        agreed, log, underway, made, applied, started, down, behind, cut, client, _ = now
        for sent in underway:
            if self.can_receive(cut, sent.node) and _takes_effect(sent, len(log)):
                value = _state_after(agreed, log, len(log))
                wrong: Findings = ()
                if sent.source != value:
                    wrong = (("lost", value, value, sent.source, sent.target),)
                grown = (*log, sent)
                after = (agreed, grown, underway, made, applied, started)
                action = ("takes", sent.node, sent.source, sent.target)
                found.append((action, (*after, down, behind, cut, client, wrong)))

    def _apply_steps(self, now: Logging, at: int, found: list[tuple[Action, Logging]]) -> None:
        agreed, log, underway, made, applied, started, down, behind, cut, client, _ = now
        length = applied[at] + 1
        before, after = _state_after(agreed, log, length - 1), _state_after(agreed, log, length)
        wrong: Findings = ()
        if after != before and not _recovering(down, behind, at, length):
            begun, wrong, _ = self.observer.observe_change(started[at], before, after)
            started = replaced(started, at, begun)
        done = replaced(applied, at, length)
        following = (agreed, log, underway, made, done, started, down, behind, cut, client, wrong)
        found.append((("applies", at, before, after), following))

    def _reads(self, now: Logging, at: int, found: list[tuple[Action, Logging]]) -> None:
        """Add a client read from a replica that has confirmed that it has applied the whole log."""
        saw, token, watching = now[9]
        after = _state_after(now[0], now[1], now[4][at])
        begun, _, wrong = self.observer.observe_change(watching, saw, after)
        if (after, begun) != (saw, watching) or wrong:
            found.append((("reads", at, after), (*now[:9], (after, token, begun), wrong)))


def _repeated(
    last: AcknowledgedWrite | Proposal, others: Iterable[AcknowledgedWrite | Proposal]
) -> Findings:
    step = (last.source, last.target)
    again = step[0] != step[1] and any(step == (other.source, other.target) for other in others)
    return (("twice", *step),) if again else ()


def _recovering(down: int, behind: int, at: int, length: int) -> bool:
    """Return whether a restarted replica is still catching up, and so serves no requests."""
    return down == CRASHED - at and length < behind


def _takes_effect(sent: Proposal, revision: int) -> bool:
    return find_conflicting_key(("entity",), {"entity": revision}, sent.revision) is None


def _state_after(agreed: int, log: tuple[Proposal, ...], length: int) -> int:
    """Return the state after the first `length` log entries."""
    return log[length - 1].target if length else agreed
