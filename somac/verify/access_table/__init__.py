"""The access table: what the policies allow, and what routes do beyond them.

Read `table` first. `operations` fingerprints code with the evaluator of `flow`, and `slots`,
`inputs` and `routes` make the entries. `comparison` judges a change. See design/access-control.md.
"""
