"""The application, and the servers that do its I/O on trio.

Read `application` first, with `call_runner` and `site_errors`, then `connection`, `inline_calls`
and `server`.
"""
