# This workflow has been checked with actionlint, but has not run on GitHub yet.
name: checks

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 5 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stage:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, test, race, browser, released, install, messenger, engines, ntfy]
    runs-on: ubuntu-latest
    timeout-minutes: 25
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # the tests make network namespaces, and mount file systems
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the released programs are built from the history
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs SeaweedFS, geckodriver and ntfy with it
        if: contains(fromJSON('["test", "race", "engines", "ntfy"]'), matrix.stage)
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/run ${{ matrix.stage }}

  system:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 25
    steps:
      - run: git config --global core.autocrlf false # tests compare files byte for byte
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.26'
      - run: go test -tags medium ./...

  vulnerabilities:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.26'
          check-latest: true
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./...
      - run: npm audit --prefix sdk/js
        if: '!cancelled()'
      - run: npm audit --prefix demo
        if: '!cancelled()'
