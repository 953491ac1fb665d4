"""The wire protocol between nodes, with its timeouts and options."""
