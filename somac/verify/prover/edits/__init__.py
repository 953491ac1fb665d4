"""Decides whether the proofs of an earlier run still hold after an edit of some handlers.

Read `code_digests` first, which finds the edited handlers, then `recheck`.
"""
