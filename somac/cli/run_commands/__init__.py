"""The commands that run a program, such as `run`, `test` and `serve`.

Read `run` first, then `cell_tests`, `serve`, `serve_reload` and `method_swap`.
"""
