"""An in-memory substitute for SQLite, on which the simulator injects crashes and disk faults."""
