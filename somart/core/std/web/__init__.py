"""Responses, forms, sessions and outgoing connections.

Read `responses` first, then `authentication`.
"""
