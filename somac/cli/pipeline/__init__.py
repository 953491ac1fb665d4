"""Loads and compiles a program, through the caches.

Read `compile_pipeline` first, then `result_cache`.
"""
