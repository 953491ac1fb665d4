"""Lists and Maps, and the builtins that take a lambda.

Read `lists` first, then `maps` and `higher_order`.
"""
