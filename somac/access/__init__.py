"""The access table: what the policies allow, and what routes do beyond them.

Read `table` first. `values`, `evaluator` and `operations` fingerprint code, from which `routes`
and `slots` make the entries. `comparison` judges a change. See design/access-proofs.md.
"""
