"""The terminal, the process, and the files that a command works on.

Read `terminal` first, then `source_discovery`.
"""
