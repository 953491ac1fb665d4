"""Who belongs to a cluster, and who is alive (SWIM). No I/O."""
