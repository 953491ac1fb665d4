"""Row policies, the code that runs under them, and the ways around them.

Read `policies` first, then `tenants`, `rights` and `policy_gaps`.
"""
