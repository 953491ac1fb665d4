"""The read-only views for other tools.

Read `views` first, then `view_definitions`.
"""
