"""Where ids, rows and secrets come from and go.

Read `rule_reads` first, then `id_flow`, `value_flow` and `secret_flow`.
"""
