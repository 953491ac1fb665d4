"""What handlers do with requests, pages and streams.

Read `html_contexts` first, then `event_offers` and `download_checks`.
"""
