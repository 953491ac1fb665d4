"""The commands that run a program, such as `run`, `test` and `serve`.

Read `run` first, then `cell_tests`, `serve` and `serve_reload`.
"""
