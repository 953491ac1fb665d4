"""The commands that run a program, such as `run`, `test` and `serve`.

Read `run` first, then `serve` and `serve_reload`.
"""
