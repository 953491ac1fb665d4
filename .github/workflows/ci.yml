name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  lint:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
          cache: pip
          cache-dependency-path: requirements-dev.txt
      - run: make lint quick

  test:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        goal:
          - test
          - test-slow TURN=1
          - test-slow TURN=2
          - test-slow TURN=3
          - test-slow TURN=4
          - test-slow TURN=5
          - test-slow TURN=6
          - test-slow TURN=7
          - test-slow TURN=8
          - test-slow TURN=9
          - test-slow TURN=10
          - test-slow TURN=11
          - test-slow TURN=12
          - test-slow TURN=13
          - test-slow TURN=14
          - test-slow TURN=15
          - test-slow TURN=16
    # .ci/run installs Debian's packages, and the fault tests create network namespaces and mounts.
    container:
      image: python:3.15-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.goal }}

  soak:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: python:3.15-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # A job may run for six hours, so the campaigns have about a tenth of their default sizes.
      - run: >-
          .ci/run soak SECONDS=60 KILLS=4 FACTOR=2 SEEDS=500 KEYS=100000 MINUTES=2
          PROGRAMS=500 RUNS=100 MODELS=30 LAWS=50 ROWS=10000
