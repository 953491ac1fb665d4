"""The connections of a node under trio: with other nodes, programs and operators."""
