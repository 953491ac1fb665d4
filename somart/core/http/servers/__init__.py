"""The application, and the servers that do its I/O on trio.

Read `application` first, with `site_routing` and `site_errors`, then `connection` and `server`.
"""
