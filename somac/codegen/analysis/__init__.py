"""What is known of a routine before it is lowered.

Read `effect_analysis` first, then `checked_types` and `straight_line`.
"""
