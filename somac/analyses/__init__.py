"""What the checks, the planner and the generator ask about values, each as queries on `flow`."""
