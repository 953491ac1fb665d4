"""Arguments and first traces for the searches that sample.

Read `argument_sampler` first, then `scenario_traces`.
"""
