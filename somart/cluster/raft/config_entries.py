"""The encoding of cluster configurations as log entries."""

import msgspec

from ...core.protocols.wire.raft_messages import Configuration, Entry

_decoder = msgspec.msgpack.Decoder(Configuration)


def configuration_entry(index: int, term: int, configuration: Configuration) -> Entry:
    return Entry(index, term, "configuration", msgspec.msgpack.encode(configuration))


def configuration_of(entry: Entry) -> Configuration:
    """Decode a configuration entry. Raises msgspec.DecodeError for any other entry."""
    return _decoder.decode(entry.data)
