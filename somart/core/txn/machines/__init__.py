"""State machines and their entities.

Read `entity_state_machine` first, then `arrivals`.
"""
