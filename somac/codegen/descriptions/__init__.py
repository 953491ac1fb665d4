"""Describes parameters, responses, policies and storage to the runtime.

Read `parameter_facts` first, then `response_types` and `storage_facts`.
"""
