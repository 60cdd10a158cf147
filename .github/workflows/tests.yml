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
      - name: All tests
        if: runner.os == 'Linux'
        run: cargo test --locked --no-fail-fast --workspace
      # Many other tests look into /proc, or use namespaces.
      - name: The store and the scenarios
        if: runner.os != 'Linux'
        run: |
          cargo test --locked --no-fail-fast -p netchan-store
          cargo test --locked -p netchan-suite --test all -- scenarios::
      - name: The exports and the program
        if: runner.os == 'macOS'
        run: |
          cargo test --locked -p netchan-pipeline --features sqlite
          cargo run --locked -- demo
