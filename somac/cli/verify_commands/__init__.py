"""`soma verify` and `soma simulate`.

Read `verify` first, then `verify_summary`.
"""
