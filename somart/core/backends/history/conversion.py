"""Converts histories between the buckets of the embedded engine and one row per entity."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import count, groupby

from ...context.call_context import CallContext
from ...storage.entities import parse_history_row
from .archive import TOP, hash_of, key_of
from .line_codec import decode_entity, encode_entity, encode_transitions, line_timestamp, time_of

_BUFFERED_CHARS = 1 << 24
"""The lines that are collected before their buckets are written, which makes rows of 16 KiB."""


def rows_of_bucket(text: str) -> Iterator[tuple[str, str, int]]:
    """Yield each entity of a bucket's row with its history row and the time of its last line."""
    lines = sorted(filter(line_timestamp, text.split("\n")))
    for name, own in groupby(lines, lambda line: line.partition("\t")[0]):
        row, at = "", 0
        for line in own:
            _, mark, ahead, details = line.split("\t", 3)
            at = time_of(int(mark)) - int(ahead)
            row += f"{at}\t{details}\n"
        yield decode_entity(name), row, at


def buckets_of_rows(rows: Iterable[tuple[str, str]], now: int) -> Iterator[tuple[str, str]]:
    """Yield the keys and values of the bucket rows for entities and their history rows."""
    remaining = iter(rows)
    for number in count():
        buckets: defaultdict[str, list[str]] = defaultdict(list)
        size = 0
        for entity, row in remaining:
            transitions = [
                (entity, step.state, step.at, CallContext("", step.handler, step.by), step.node)
                for step in parse_history_row(row)
            ]
            lines, _ = encode_transitions(transitions, "", 0)
            buckets[hash_of(encode_entity(entity))[:TOP]].append(lines)
            if (size := size + len(lines)) >= _BUFFERED_CHARS:
                break
        if not buckets:
            return
        for bucket, parts in buckets.items():
            text = "".join(parts)
            yield key_of(bucket, now, number, text), text
