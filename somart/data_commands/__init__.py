"""The node's side of `soma eval` and `soma import`."""
