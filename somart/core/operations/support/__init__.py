"""The rows of slots as operators search, edit and audit them (design/support.md)."""
