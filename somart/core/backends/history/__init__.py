"""Entity histories and the number of entities in each state."""
