"""The limits of following values. They count work and never time, so results are reproducible."""

NODES_PER_ROUTE = 100_000
"""The syntax nodes after which the further calls of a route are fingerprinted from their source."""

TEXTS_PER_VALUE = 48
PIECES_PER_TEXT = 16
"""Beyond either of these, the order of a value's pieces is forgotten, and any may come first."""

LITERAL_LENGTH = 200
"""The characters of a literal that are kept. The beginning decides a host or a folder."""

PATH_DEPTH = 6
"""How deep the fields and items of a value are told apart. Those below count as one."""

INLINED_CALLS = 400
"""The helpers that `calls.py` enters for one call. A further result depends on all arguments."""
