"""The commands for writing a program, such as `new`, `check` and `fix`.

Read `check` first, then `fix` and `new`.
"""
