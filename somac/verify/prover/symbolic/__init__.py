"""The symbolic execution of the steps of a program.

Read `execution` first, then `interpreter`, `memory` and `steps`.
"""
