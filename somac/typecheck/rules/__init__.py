"""The typing rules of each kind of expression.

Read `operators` first, then `members` and `calls`.
"""
