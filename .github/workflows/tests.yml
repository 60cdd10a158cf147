name: tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 120
    defaults:
      run:
        shell: bash
    steps:
      # Tests compare files byte by byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v4
      - run: rustup update --no-self-update stable
      - name: The two commands of README
        if: runner.os != 'Windows'
        run: |
          cargo run --locked -p netchan --example crash
          cargo test --locked --no-fail-fast --workspace
      # Many of them look into /proc, or use namespaces.
      - name: The slow tests
        if: runner.os == 'Linux'
        env:
          NETCHAN_TOOLS: required # or a test would say that it was not run, and pass
        run: |
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          sudo apt-get update -qq
          sudo apt-get install -y -qq tmux jq sqlite3 tcpdump strace bindfs
          PATH=$PATH:$CONDA/bin .ci/install minio
          .ci/install nats-server
          .ci/slow
      - name: The store and the scenarios
        if: runner.os != 'Linux'
        run: |
          cargo test --locked --no-fail-fast -p netchan-store -- --include-ignored
          cargo test --locked -p netchan-store --test process
          cargo test --locked -p netchan-suite --test all --test slow -- scenarios::
      - name: The demo
        if: runner.os == 'macOS'
        run: cargo run --locked -- demo
