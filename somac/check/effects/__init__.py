"""Checks of side effects, jobs and schedules."""
