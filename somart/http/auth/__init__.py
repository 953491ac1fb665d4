"""Who calls: passwords, keys, sessions, signatures. Decisions on data; nothing here knows HTTP."""
