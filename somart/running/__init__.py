"""Runs handlers on an engine: calls, timers, stored calls, and what a person does to them."""
