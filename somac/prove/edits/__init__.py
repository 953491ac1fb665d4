"""Decides whether the proofs of an earlier run still hold after an edit of some handlers.

`code_digests` finds the edited handlers, and `recheck` checks only those against the old lemmas.
"""
