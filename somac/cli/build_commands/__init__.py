"""`soma build`, `soma deploy` and `soma openapi`.

Read `build` first, then `build_verification`.
"""
