"""Mutants of the consensus code, each of which replaces part of one function's source.

Section numbers refer to the Raft thesis.
"""

import inspect
import sys
import textwrap
from dataclasses import dataclass
from types import FunctionType, ModuleType
from typing import Any

import pytest

from somart.cluster.raft import (
    core,
    follower_progress,
    log,
    log_storage,
    replicated_state,
    service,
    snapshot_transfer,
)
from somart.core.backends.sqlite import database
from somart.core.protocols.wire import raft_messages as messages


@dataclass(frozen=True)
class Mutant:
    """`old` stands once in the source of `name`, a function or `Class.method` of a module.
    `hunts` are the examinations that ought to find it, the quickest first."""

    module: ModuleType
    name: str
    old: str
    new: str
    hunts: tuple[str, ...]

    def apply(self, patch: pytest.MonkeyPatch) -> None:
        """Puts the changed function in place of the original."""
        *path, last = self.name.split(".")
        owner: Any = getattr(self.module, path[0]) if path else self.module
        function = inspect.unwrap(getattr(owner, last))
        source = textwrap.dedent(inspect.getsource(function))
        assert source.count(self.old) == 1, f"{self.name} has changed: seed the defect anew"
        changed = source.replace(self.old, self.new)
        found: dict[str, Any] = {}
        code = compile(changed, self.name, "exec")
        exec(code, function.__globals__, found)  # the test's own source
        mutated = found[last]
        assert isinstance(mutated, FunctionType)
        patch.setattr(owner, last, mutated)
        if owner is self.module:  # others have imported it by name
            for other in list(sys.modules.values()):
                if vars(other).get(last) is function:
                    patch.setattr(other, last, mutated)


H, S, L, G, Q = "histories", "state", "leases", "scenarios", "quorums"
SYNC, DISK = "nothing before it is stored", "the disk keeps promises"
REFUSED, DEFINITE = "what was refused is nowhere", "definite means that it was nowhere"
LIFE, READS = "an earlier life is another one", "reads wait"
HUNG = "reads give up"
BESIDE, LATE = "a snapshot beside entries", "a snapshot that is late"
AGREES = "commits what agrees"
REPLACED = "what was replaced does not count"
OWN = "own log counts when stored"
POWER = "power is lost"

MUTANTS: dict[str, Mutant] = {
    # --- votes (§3.4, §3.6.1) ---
    "votes twice in a term": Mutant(
        core,
        "Raft._handle_vote_request",
        'can_vote = self.vote in ("", request.sender) and not self.leader',
        "can_vote = True",
        (H,),
    ),
    "votes for a log that is behind": Mutant(
        core,
        "Raft._handle_vote_request",
        "granted = can_vote and is_up_to_date",
        "granted = can_vote",
        (G,),
    ),
    "compares only the lengths of logs": Mutant(
        core,
        "Raft._handle_vote_request",
        "(request.last_term, request.last_index) >= last",
        "request.last_index >= self.log.last",
        (G,),
    ),
    "forgets its vote in a restart": Mutant(
        log_storage,
        "load",
        'HardState(*_hard.decode(meta["hard"]))',
        'HardState(_hard.decode(meta["hard"])[0])',
        (DISK,),
    ),
    "forgets its term in a restart": Mutant(
        log_storage,
        "load",
        'HardState(*_hard.decode(meta["hard"]))',
        "HardState()",
        (DISK,),
    ),
    "takes any answer for a vote": Mutant(
        core,
        "Raft._handle_vote_reply",
        "self._tally_vote(reply.sender, reply.granted)",
        "self._tally_vote(reply.sender, True)",
        (G,),
    ),
    "keeps its vote of the last term": Mutant(
        core,
        "Raft.become_follower",
        'self.term, self.vote = term, ""',
        "self.term = term",
        (G,),
    ),
    # --- the log (§3.5, §3.6.2, §10.2.1) ---
    "commits entries of old terms by counting": Mutant(
        core,
        "Raft._commit_quorum",
        "if index <= self.commit or self.log.term(index) != self.term:",
        "if index <= self.commit:",
        (G,),
    ),
    "sends before it has stored": Mutant(
        service,
        "ConsensusService._process_output",
        "self._output_being_stored = output\n",
        "self._output_being_stored = output; self._sends += output.messages\n",
        (SYNC,),
    ),
    "skips the sync of a new term": Mutant(
        service,
        "ConsensusService._process_output",
        "must_store = output.state is not None or output.truncate is not None or output.entries",
        "must_store = output.truncate is not None or output.entries",
        (SYNC,),
    ),
    "skips the sync of entries": Mutant(
        service,
        "ConsensusService._process_output",
        "output.truncate is not None or output.entries",
        "output.truncate is not None",
        (SYNC, POWER),
    ),
    "skips the sync of a commit": Mutant(
        database,
        "Database._acquire_lock",
        "synchronous=FULL",
        "synchronous=NORMAL",
        (POWER,),
    ),
    "never syncs": Mutant(
        database,
        "Database._acquire_lock",
        "synchronous=FULL",
        "synchronous=OFF",
        (POWER,),
    ),
    "counts its own log before it is stored": Mutant(
        core,
        "Raft._append_entry",
        "self._append_to_log((entry,))",
        "self._append_to_log((entry,)); self.progress[self.node].update_match(entry.index)",
        (OWN,),
    ),
    "applies what is not committed": Mutant(
        core,
        "Raft.take",
        "min(self.commit, self.stable)",
        "self.stable",
        (G,),
    ),
    "does not compare the entry before": Mutant(
        core,
        "Raft._handle_append",
        "self.log.term(message.previous) != message.previous_term",
        "self.log.term(message.previous) is None",
        (G,),
    ),
    "keeps entries in conflict": Mutant(
        core,
        "Raft._merge_entries",
        "if stored_term == entry.term:",
        "if stored_term is not None:",
        (H,),
    ),
    "learns of commits beyond what agrees": Mutant(
        core,
        "Raft._ack_append",
        "min(message.commit, match)",
        "min(message.commit, self.log.last)",
        (AGREES,),
    ),
    "heartbeats commit what the member may not have": Mutant(
        core,
        "Raft._send_heartbeats",
        "min(progress.match, self.commit)",
        "self.commit",
        (H,),
    ),
    "counts what is stored although it was replaced": Mutant(
        core,
        "Raft.persisted",
        "if self.log.term(index) == term and index > self.stable:",
        "if index > self.stable:",
        (REPLACED,),
    ),
    "leaves replaced entries on disk": Mutant(
        log_storage,
        "write_output",
        "range(output.truncate, last + 1)",
        "()",
        (DISK,),
    ),
    "hints that lead nowhere": Mutant(
        core,
        "Raft._handle_append_rejection",
        "index = reply.match - 1",
        "pass",
        ("logs differ where one begins",),
    ),
    "hints ignored": Mutant(
        core,
        "Raft._handle_append_rejection",
        "progress.next = max(index, progress.match) + 1",
        "progress.next = reply.match + 1",
        (G,),
    ),
    "a full window that is lost stays full": Mutant(
        follower_progress,
        "FollowerProgress.on_heartbeat_reply",
        "self.inflight.popleft()",
        "pass",
        (G,),
    ),
    "a lost probe is never repeated": Mutant(
        follower_progress,
        "FollowerProgress.on_heartbeat_reply",
        "self.awaits_reply = False",
        "pass",
        (G,),
    ),
    # --- membership (§4) ---
    "one majority suffices in joint consensus": Mutant(
        messages,
        "Configuration.is_quorum",
        "(self.voters, self.outgoing)",
        "(self.voters,)",
        (Q,),
    ),
    "one majority commits in joint consensus": Mutant(
        messages,
        "Configuration.agreed",
        "(self.voters, self.outgoing)",
        "(self.voters,)",
        (Q,),
    ),
    "learners count": Mutant(
        messages,
        "Configuration.agreed",
        "for group in (self.voters, self.outgoing):",
        "for group in (self.voters + self.learners, self.outgoing):",
        (Q,),
    ),
    "half is a majority": Mutant(
        messages,
        "Configuration.is_quorum",
        "> len(group) // 2",
        ">= len(group) // 2",
        (Q,),
    ),
    "a replaced change of membership stays in force": Mutant(
        log,
        "RaftLog.truncate",
        "self._configurations.pop()",
        "break",
        (G,),
    ),
    "a change is lost with the compacted log": Mutant(
        log,
        "RaftLog.compact",
        "self.snapshot_configuration = self.configuration(index)",
        "pass",
        (G,),
    ),
    "two changes at once": Mutant(
        core,
        "Raft.change_configuration",
        "busy = current.is_joint or self.log.last_configuration_index > self.commit",
        "busy = False",
        (G,),
    ),
    "leaves joint consensus too early": Mutant(
        core,
        "Raft._commit_quorum",
        "if self.log.last_configuration_index <= self.commit:",
        "if True:",
        (G,),
    ),
    "never leaves joint consensus": Mutant(
        core,
        "Raft._on_configuration_committed",
        "if configuration.is_joint:",
        "if False:",
        (G,),
    ),
    "who is taken out never stands for election": Mutant(
        core,
        "Raft._is_promotable",
        "before.votes(self.node) or ",
        "",
        (G,),
    ),
    "a cut off member disturbs": Mutant(
        core,
        "Raft._handle_higher_term",
        "if not message.transfer and self._has_leader():",
        "if False:",
        (G,),
    ),
    "a leader without a quorum stays": Mutant(
        core,
        "Raft._tick_leader",
        "if not self.configuration.is_quorum(alive | {self.node}):",
        "if False:",
        (G,),
    ),
    # --- snapshots (§5) ---
    "a snapshot claims more than it has": Mutant(
        snapshot_transfer,
        "SnapshotTransfers._take_snapshot",
        "index = raft.applied",
        "index = raft.log.last",
        (H,),
    ),
    "a snapshot without the sessions": Mutant(
        replicated_state,
        "ReplicatedState.restore",
        "self.sessions = saved.sessions",
        "self.sessions = {}",
        (S,),
    ),
    "a snapshot without the window of changes": Mutant(
        snapshot_transfer,
        "SnapshotTransfers._take_snapshot",
        "tuple(state.changes)",
        "()",
        (H,),
    ),
    "a snapshot over what was acknowledged": Mutant(
        core,
        "Raft.lacks",
        " and self.log.term(chunk.index) != chunk.index_term",
        "",
        (LATE,),
    ),
    "entries beside a snapshot are stored": Mutant(
        service,
        "ConsensusService._install",
        "output.truncate, output.entries = None, []",
        "pass",
        (BESIDE,),
    ),
    "pieces of a snapshot in any order": Mutant(
        core,
        "Raft._handle_snapshot_chunk",
        "chunk.index != index or chunk.offset != offset",
        "False",
        (G,),
    ),
    "compacts what it has not applied": Mutant(
        service,
        "ConsensusService._compact",
        "self.raft.compact(min(max(wanted, self._compact_to), max_index))",
        "log.compact(log.last)",
        (H,),
    ),
    # --- reads (§6.4) ---
    "reads without an index": Mutant(
        service,
        "ConsensusService.read",
        "self._unsent_reads.callbacks.append(ready)",
        "ready(None)",
        (READS,),
    ),
    "reads without asking a quorum": Mutant(
        core,
        "Raft._begin_read",
        "self.configuration.is_quorum({self.node}) or self._has_lease()",
        "True",
        (H,),
    ),
    "reads before a commit of its term": Mutant(
        core,
        "Raft._handle_read",
        "elif self.log.term(self.commit) != self.term:",
        "elif False:",
        (G,),
    ),
    "reads that wait for the disk": Mutant(
        service,
        "ConsensusService.tick",
        "if unsent is not None and now >= unsent.deadline:",
        "if False:",
        (HUNG,),
    ),
    "reads before they are applied": Mutant(
        service,
        "ConsensusService._serve_reads",
        "if reads.index and reads.index <= applied:",
        "if reads.index:",
        (READS,),
    ),
    "answers to an earlier life": Mutant(
        service,
        "ConsensusService.__init__",
        "self._read_number = session << 32",
        "self._read_number = 0",
        (LIFE,),
    ),
    "a round that was begun before counts": Mutant(
        core,
        "Raft._begin_read",
        "newest.number > self.read_round",
        "True",
        (G,),
    ),
    "a lease that never ends": Mutant(
        core,
        "Raft._has_lease",
        "self.now < started + self.config.election_ms - drift",
        "True",
        (G,),
    ),
    "votes at once after a restart under leases": Mutant(
        core,
        "Raft._has_leader",
        "self.now < self.no_vote_until",
        "False",
        (G,),
    ),
    "a lease survives a transfer": Mutant(
        core,
        "Raft._continue_transfer",
        "self.lease_allowed = False",
        "pass",
        (G,),
    ),
    # --- transactions ---
    "no validation": Mutant(
        replicated_state,
        "ReplicatedState._find_conflict",
        "find_conflicting_key(proposal.keys, self.key_revisions, at)",
        "None",
        (S,),
    ),
    "validation is off by one": Mutant(
        replicated_state,
        "ReplicatedState._find_conflict",
        "find_conflicting_key(proposal.keys, self.key_revisions, at)",
        "find_conflicting_key(proposal.keys, self.key_revisions, at + 1)",
        (S,),
    ),
    "phantoms": Mutant(
        replicated_state,
        "ReplicatedState._find_conflict",
        "find_conflicting_key(proposal.shapes, self.key_set_revisions, at)",
        "None",
        (S,),
    ),
    "the window is off by one": Mutant(
        replicated_state,
        "ReplicatedState._find_conflict",
        "at < oldest",
        "at < oldest - 1",
        (S,),
    ),
    "changes are forgotten too early": Mutant(
        replicated_state,
        "ReplicatedState._record_change",
        "while self.changes[0].revision <= revision - WINDOW:",
        "while self.changes[0].revision < revision - WINDOW // 2:",
        (S,),
    ),
    "doublets are carried out": Mutant(
        replicated_state,
        "ReplicatedState.apply",
        "if number < session.oldest or number in session.done:",
        "if False:",
        (S,),
    ),
    "old doublets are carried out": Mutant(
        replicated_state,
        "ReplicatedState.apply",
        "if number < session.oldest or number in session.done:",
        "if number in session.done:",
        (S,),
    ),
    "a tick twice": Mutant(
        replicated_state,
        "ReplicatedState.has_served",
        "due <= last_due",
        "due < last_due",
        (S,),
    ),
    "a tick after another one": Mutant(
        replicated_state,
        "ReplicatedState.has_served",
        "or since not in (-1, last_due)",
        "",
        (S,),
    ),
    "a tick of a deposed leader": Mutant(
        replicated_state,
        "ReplicatedState.has_served",
        "or term < last_term",
        "",
        (S,),
    ),
    "ids twice": Mutant(
        replicated_state,
        "ReplicatedState._reserve",
        "self.counters[command.counter] = last",
        "pass",
        (S,),
    ),
    "says definite of what was proposed": Mutant(
        service,
        "_timeout_failure",
        "if not pending.open_attempts:",
        "if True:",
        (DEFINITE,),
    ),
    "a refusal counts for all attempts": Mutant(
        service,
        "ConsensusService._handle_rejection",
        "pending.open_attempts.discard(attempt)",
        "pending.open_attempts.clear()",
        (REFUSED,),
    ),
    "what was refused is proposed after all": Mutant(
        service,
        "ConsensusService._handle_forward",
        "if attempt_id <= self._received.get(message.sender, (0, 0)):",
        "if False:",
        (REFUSED,),
    ),
    "a refusal of an earlier life": Mutant(
        service,
        "ConsensusService.receive",
        "if message.session == self.session:",
        "if True:",
        (LIFE,),
    ),
    "an earlier life's outcome": Mutant(
        service,
        "ConsensusService._is_own",
        "and transaction_id.session == self.session",
        "",
        (LIFE,),
    ),
    "rows are not stored with what was applied": Mutant(
        service,
        "ConsensusService._process_output",
        "changes.update(self.tables.take_rows())",
        "pass",
        (H,),
    ),
    "says more is applied than is": Mutant(
        service,
        "ConsensusService._process_output",
        "write_applied(changes, self.state, self.raft.applied)",
        "write_applied(changes, self.state, self.raft.log.last)",
        (H,),
    ),
    "the window of changes is not stored": Mutant(
        service,
        "ConsensusService._process_output",
        "for change in self._unflushed_changes:",
        "for change in ():",
        (H,),
    ),
    "keeps no promise to answer": Mutant(
        service,
        "ConsensusService._complete_proposal",
        "entry.done(outcome)",
        "pass",
        (OWN,),
    ),
}
