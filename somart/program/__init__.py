"""What generated code is made of: cells, lifecycles, transactions, and what they declare."""
