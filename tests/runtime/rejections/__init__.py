"""Rejections on forms and in `try`, double submits, and ended sessions."""
