"""Requests and responses, to and from bytes.

Read `message` first, then `request_parser` and `body_parsing`.
"""
