"""What is known of a routine before it is lowered.

Read `effect_analysis` first, then `type_inference` and `straight_line`.
"""
