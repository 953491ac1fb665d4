"""The schema that all nodes must agree on: replicated slots, state machines and `scale`.

Handlers may differ and one program may extend the other, which allows rolling upgrades.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from typing import Any

from ..backends.placement import STRONG
from ..model.slot_properties import INDEXING, JUDGED_BY_SCHEMA, retention_of
from ..model.stored_types import parse_type
from ..protocols.wire.handshake import DIGESTS_MAX, Hello
lazy from ..model.program_spec import Prop
lazy from ..txn.cell import Cell
lazy from ..txn.program import ProgramSpec
lazy from ..txn.slots.slot_decl import SlotDecl

ITSELF = "it is this node itself"
_BELONGS = "belongs to the cluster"
_DIGEST_CHARS = 16
_SHOWN = 3
_NAME_CHARS = 200
CONSENSUS = "consensus"
"""A digest name that is present if any cell is strong. A Raft log cannot be added to an existing
cluster.
"""
ENCRYPTED = "encrypted "
"""The name prefix of encrypted slots. A node whose program lacks such a slot would store its values
as plaintext.
"""
_MIGRATED = "migration of "
"""The name prefix of a slot's last migration. The fence decides who may use such a slot."""
_PLAIN = " plain "
"""Precedes the digest of a slot's `_plain_properties`, in its `_MIGRATED` entry."""
_NODE_LOCAL = frozenset({"ephemeral", "local"})


def digests_of(spec: ProgramSpec) -> dict[str, str]:
    """Return named digests of each replicated slot, state machine, transition and `scale`."""
    found: dict[str, str] = {}
    for cell in spec.all_cells:
        if cell.soma_scale is not None:
            found.update(_digests_of_cell(cell, spec.storage.former_names))
            if cell.soma_scale.consistency == STRONG:
                found[CONSENSUS] = ""
    if len(found) > DIGESTS_MAX:
        return {"memory and lifecycles": _digest(sorted(found.items()))}
    return found


def scale_name(path: str) -> str:
    """Return the name of the digest of a cell's `scale`."""
    return f"scale of {path}"


def slot_name(table: str) -> str:
    """Return the name of the digest of a slot, without `ENCRYPTED`."""
    home, _, name = table.rpartition(".")
    return f"slot {name} of {home}"


def _digests_of_cell(cell: type[Cell], former_types: Mapping[str, str]) -> dict[str, str]:
    """Return the digests of a cell. They use stored names, so that a rename changes none."""
    path = cell.soma_path or cell.soma_name
    scale: Any = cell.soma_scale
    stored = {name: slot.table.rpartition(".")[2] for name, slot in cell.soma_slots.items()}
    shards = ",".join(sorted(stored.get(name, name) for name in scale.shards)) or None
    digests = {
        scale_name(path): _digest([shards, scale.consistency, scale.replicas, scale.tolerance])
    }
    plain = {}
    # Each node encrypts its own copy, so inferred encryption need not stop a rolling upgrade.
    inferred = tuple(
        flow.runs.removesuffix("runs") for flow in cell.soma_workflows if flow.encrypts
    )
    for slot in cell.soma_slots.values():
        compared = (prop for prop in slot.props if prop.name not in JUDGED_BY_SCHEMA)
        props = sorted([prop.name, *_arguments(slot, prop, former_types)] for prop in compared)
        if slot.name.startswith(inferred):
            props.remove(["encrypted"])
        names = {prop[0] for prop in props}
        if not names & _NODE_LOCAL:
            sealed = ENCRYPTED if "encrypted" in names else ""
            declared = re.sub(
                r"\w+", lambda word: former_types.get(word[0], word[0]), slot.type_text
            )
            digests[sealed + slot_name(slot.table)] = _digest([declared, props])
            if (others := _plain_properties(props)) != props:
                plain[_MIGRATED + slot_name(slot.table)] = _digest([declared, others])
    for migration in cell.soma_migrations or ():
        targets = map(
            cell.soma_table, [s.target for s in migration.conversions] + migration.rekeyed
        )
        for table in (*targets, *(drop.tables(path)[0] for drop in migration.drops)):
            digests[_MIGRATED + slot_name(table)] = str(migration.number)
    digests |= {name: digests.get(name, "") + _PLAIN + digest for name, digest in plain.items()}
    for machine in cell.soma_machines.values():
        home, _, name = machine.table.partition(".#machine.")
        lifecycle = f"lifecycle {name} of {home}"
        digests[lifecycle] = _digest([machine.stored(machine.initial)])
        if not cell.soma_steps(machine.name):
            for transition in machine.arrows:
                source = machine.stored(transition.source)
                target = machine.stored(transition.target)
                digests[_shorten_name(f"arrow {source} -> {target} of {lifecycle}")] = ""
    return digests


def _plain_properties(props: list[list[str]]) -> list[list[str]]:
    """Return the properties without what a rolling deploy may change: indexes and `persistent`.

    The word is added rather than removed, which gives the digests of Soma 0.9.0.
    """
    others = [prop for prop in props if prop[0] not in (*INDEXING, "persistent")]
    return sorted([*others, ["persistent"]])


def _arguments(slot: SlotDecl[Any], prop: Prop, former_types: Mapping[str, str]) -> list[str]:
    """Return the arguments of a property. Those of `unique` are fields, and may be renamed."""
    if prop.name == "versioned" and retention_of(prop.args):  # a rolling deploy may change it
        return []
    row = parse_type(slot.type_text).row.name if prop.name == "unique" else ""
    return [former_types.get(f"{row}.{arg}", str(arg)) for arg in prop.args]


def _shorten_name(name: str) -> str:
    """Truncate a name to the handshake's limit, appending a digest of the full name."""
    return name if len(name) <= _NAME_CHARS else f"{name[:_NAME_CHARS]}~{_digest(name)}"


def _digest(what: Any) -> str:
    text = json.dumps(what, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:_DIGEST_CHARS]


def difference(mine: Mapping[str, str], theirs: Mapping[str, str]) -> str | None:
    """Describe how two programs conflict, or return None if they are compatible.

    One may have slots, state machines, transitions and cells that the other lacks, which allows a
    rolling upgrade. Whatever both have must be identical.
    """
    mine, theirs = _with_plain_slots(mine, theirs), _with_plain_slots(theirs, mine)
    mine, theirs = _without_migrated(mine, theirs), _without_migrated(theirs, mine)
    names = sorted({*mine, *theirs})
    found = [name for name in names if mine.get(name) != theirs.get(name)]
    if not found or (_extends(mine, theirs) or _extends(theirs, mine)):
        return None
    more = f" and {len(found) - _SHOWN} more" if len(found) > _SHOWN else ""
    return "; ".join(_describe_mismatch(name, mine, theirs) for name in found[:_SHOWN]) + more


def _with_plain_slots(digests: Mapping[str, str], others: Mapping[str, str]) -> dict[str, str]:
    """Give the slots that differ between the programs the digests of `_plain_properties`."""
    compared = dict(digests)
    for marker in (name for name, value in digests.items() if _PLAIN in value):
        migration, _, plain = compared.pop(marker).partition(_PLAIN)
        if migration:
            compared[marker] = migration
        slot = marker.removeprefix(_MIGRATED)
        for name in digests.keys() & {slot, ENCRYPTED + slot}:
            if digests[name] != others.get(name):
                compared[name] = plain
    return compared


def _without_migrated(digests: Mapping[str, str], others: Mapping[str, str]) -> dict[str, str]:
    """Leave out the slots that a migration of only one of the programs converts or drops."""

    def is_migrated(name: str) -> bool:
        marker = _MIGRATED + name.removeprefix(ENCRYPTED)
        is_encrypted_only_here = name.startswith(ENCRYPTED) and name not in others
        if is_encrypted_only_here and marker in digests:
            return False
        return name.startswith(_MIGRATED) or digests.get(marker) != others.get(marker)

    return {name: digest for name, digest in digests.items() if not is_migrated(name)}


def _extends(newer: Mapping[str, str], older: Mapping[str, str]) -> bool:
    """Return whether `newer` only adds to `older`, in ways that a rolling upgrade allows."""
    return (
        bool(older)
        and all(newer.get(name) == digest for name, digest in older.items())
        and not any(
            name == CONSENSUS or name.startswith(ENCRYPTED) for name in newer if name not in older
        )
    )


def _describe_mismatch(name: str, mine: Mapping[str, str], theirs: Mapping[str, str]) -> str:
    # The names are compared between nodes, so they keep the terms of Soma 0.9.0.
    kind, space, rest = name.partition(" ")
    shown = {"arrow": "transition", "lifecycle": "state machine"}.get(kind, kind) + space + rest
    if name not in theirs:
        return f"{shown} is missing on the other node"
    return f"{shown} is missing on this node" if name not in mine else f"{shown} differs"


def is_cluster_mismatch(reason: str) -> bool:
    """Return whether a node was rejected for belonging to another cluster."""
    return _BELONGS in reason


def peer_rejection_reason(me: Hello, peer: Hello) -> str | None:
    """Return why `peer` may not connect to this node, or None if it may."""
    if peer.id == me.id and peer.instance == me.instance:
        return ITSELF
    if me.cluster and peer.cluster and me.cluster != peer.cluster:
        # The ids may be equal. Both sides log this message, so it names both explicitly.
        return f"'{peer.id}' {_BELONGS} {peer.cluster}, '{me.id}' to {me.cluster}"
    if peer.id == me.id:
        return f"another process is using this node's id '{me.id}'"
    differs = difference(me.digests, peer.digests)
    if differs is None:
        return None
    return f"'{peer.id}' runs an incompatible program: {differs}"
