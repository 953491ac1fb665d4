"""The trio transport that connects a node to other nodes, linked programs and operators."""
