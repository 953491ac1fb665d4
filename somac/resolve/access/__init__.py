"""Row policies, the code that runs under them, and the ways around them.

Read `policies` first, then `tenants`, `rights` and `policy_gaps`. The errors of `ignored_callers`,
`open_writes`, `partial_loops` and `partial_reads` rest on `condition_shapes` and `shape_reader`.
"""
