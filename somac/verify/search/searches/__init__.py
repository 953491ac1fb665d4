"""The breadth-first and guided searches, on one node and on two.

Read `search` first, then `guided_search`, `guard_search`, `replicas` and `minimization`.
"""
