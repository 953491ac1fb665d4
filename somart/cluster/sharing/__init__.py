"""Cells and slots that become shared while each member holds its own rows (design/replicas.md)."""
