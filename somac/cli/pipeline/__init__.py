"""Loads and compiles a program, through the caches.

Read `compile_pipeline` first, then `compile_cache`, `program_store` and `result_cache`.
"""
