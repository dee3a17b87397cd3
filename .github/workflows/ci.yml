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
  commands:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # Each night, the parts of `make test-all` run side by side.
      - id: list
        run: |
          list='[".ci/run"]'
          if [ "$GITHUB_EVENT_NAME" = schedule ]; then
            list=$(PART=list scripts/test-all | jq -Rnc '[inputs | "make test-all PART=" + .]')
          fi
          echo "list=$list" >>"$GITHUB_OUTPUT"
  checks:
    needs: commands
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.commands.outputs.list) }}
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
          key: go-${{ matrix.command }}-${{ github.sha }}
          restore-keys: go-${{ matrix.command }}-
      # scripts/install-test-deps takes the programs that Debian lacks from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ${{ matrix.command }}
