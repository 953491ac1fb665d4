"""Background work: jobs, timers and state timeouts."""
