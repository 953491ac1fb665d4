"""The commands for a running service, such as `top` and `reshard`.

Read `top_and_show` first, then `reshard`.
"""
