"""Numbers, bits and randomness.

Read `numeric` first, then `randomness`.
"""
