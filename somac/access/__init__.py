"""The access table: what the policies allow, and what routes do beyond them.

Read `table` first. `operations` fingerprints code with the evaluator of `flow`, and `routes`
and `slots` make the entries. `comparison` judges a change. See design/access-proofs.md.
"""
