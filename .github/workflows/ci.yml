name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: 17 2 * * *

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Not part of .ci/run, because its result changes without a commit.
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: golang:1.26-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make audit
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # Each night, the parts of `make test-all` run side by side.
        command: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["make test test-e2e RACE=1", "make test-integration RACE=1", "make test-vm"]'
          || '[".ci/run"]') }}
    # The checks need root on Debian, and create namespaces, cgroups and mounts.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          fetch-depth: 0 # for scripts/build-previous
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
          key: go-${{ hashFiles('go.sum', 'internal/tools/go.sum') }}
          restore-keys: go-
      # scripts/install-test-deps takes the programs that Debian lacks from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/install-test-deps
      - run: ${{ matrix.command }}
