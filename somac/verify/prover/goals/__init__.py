"""The proofs of rules, policies and liveness, and hints when they fail.

Read `program_proofs` first, then `prover`, `access` and `liveness`.
"""
