"""Numbered migrations: conversion of rows, the background runner and the fence.

See design/schemas.md.
"""
