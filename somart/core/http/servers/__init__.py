"""The application, and the servers that do its I/O on trio.

Read `application` first, then `connection` and `server`.
"""
