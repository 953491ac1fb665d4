"""Transactions and the objects that handlers use inside them: slots, state machines and events."""
