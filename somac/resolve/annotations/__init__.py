"""What annotations and sections declare: routes, access, limits and scale.

Read `routes` first, then `access_control`, `slot_annotations` and `scale_settings`.
"""
