name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "23 2 * * *" # the nightly tier
    - cron: "23 5 * * 0" # the release tier

permissions:
  contents: read

# Only a pull request replaces its earlier run. The run of a push checks the files that this push
# has changed, so a later run cannot stand in for it.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  # Each step of a later tier gets a machine of its own. An empty name stands for the gate.
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      steps: ${{ steps.list.outputs.steps || '[""]' }}
    steps:
      - if: github.event_name == 'schedule'
        uses: actions/checkout@v5
        with:
          persist-credentials: false
      - if: github.event_name == 'schedule'
        uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - if: github.event_name == 'schedule'
        id: list
        shell: bash
        run: |
          steps=$(.ci/run list | awk -v tier="$TIER" '$2 == tier { print $1 }' | jq -cnR '[inputs]')
          echo "steps=$steps" >>"$GITHUB_OUTPUT"
        env:
          TIER: ${{ github.event.schedule == '23 5 * * 0' && 'release' || 'nightly' }}

  checks:
    name: ${{ matrix.step || 'checks' }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.plan.outputs.steps) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event.schedule == '23 5 * * 0' && 120 || 90 }}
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
      # Only the gate saves its caches, which include its passed steps.
      - uses: actions/cache/restore@v5
        id: cache
        with:
          path: &caches |
            ~/.cache/chronosdb-tools
            ~/.cache/go-build
            /go/pkg/mod
          key: ci-${{ hashFiles('go.sum', '.ci/*') }}-${{ github.sha }}
          restore-keys: ci-${{ hashFiles('go.sum', '.ci/*') }}-
      - run: .ci/run ${STEP:+"$STEP"}
        env:
          STEP: ${{ matrix.step }}
          CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      - if: ${{ !cancelled() && !matrix.step }}
        uses: actions/cache/save@v5
        with:
          path: *caches
          key: ${{ steps.cache.outputs.cache-primary-key }}

  # A new advisory needs no commit, so this job runs every night, and not in the gate.
  advisories:
    if: github.event.schedule == '23 2 * * *'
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
