name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "23 2 * * *"

permissions:
  contents: read

# Only a pull request replaces its earlier run. The run of a push checks the files that this push
# has changed, so a later run cannot stand in for it.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 180 || 90 }}
    container:
      image: golang:1.27-bookworm # Debian 12 with Go, make, a C compiler and Git
      # The tests create network namespaces and mounts, and need an init that reaps orphans.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The tests build earlier releases.
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --system --add safe.directory '*' # The checkout does not belong to root.
          apt-get update -q
          apt-get install -q -y iproute2 zstd
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the languages for which Debian is too old
        run: |
          micromamba create --yes --quiet --prefix /opt/languages --channel conda-forge python=3.15 pip openjdk=25 maven
          echo /opt/languages/bin >>"$GITHUB_PATH"
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/chronosdb-tools
            ~/.cache/go-build
            /go/pkg/mod
          key: ci-${{ hashFiles('go.sum', '.ci/*') }}-${{ github.sha }}
          restore-keys: ci-${{ hashFiles('go.sum', '.ci/*') }}-
      - if: github.event_name != 'schedule'
        run: .ci/run
        env:
          CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      - if: github.event_name == 'schedule'
        run: .ci/run full

  # A new advisory needs no commit, so this job runs every night, and not in the gate.
  advisories:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container:
      image: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./cmd/... ./integration/chronostest
        env:
          GOFLAGS: -buildvcs=false # The checkout does not belong to root.
