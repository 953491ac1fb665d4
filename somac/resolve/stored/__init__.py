"""Types, names and digests in the form that the runtime stores.

Read `stored_names` first, then `type_facts` and `meaning`.
"""
