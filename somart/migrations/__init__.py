"""Numbered migrations: conversion of rows, the background runner and the fence (decision 067)."""
