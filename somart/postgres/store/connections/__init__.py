"""Connections to the server, and how calls share them.

Read `connection` first, then `lanes`.
"""
