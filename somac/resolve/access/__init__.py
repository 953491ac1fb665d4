"""Row policies, the code that runs under them, and the ways around them.

Read `policies` first, then `tenants`, `rights` and `policy_gaps`. The warnings of
`ignored_callers` and `partial_loops` rest on `condition_shapes` and `shape_reader`.
"""
