name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  everything:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        jdk: ["17", "21", "25"]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # The history has the first release, which compatibility/ builds.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: actions/setup-java@b6effb05e454b25005698d916606bdc6ffcbf961 # v5.7.0
        with:
          distribution: temurin
          java-version: ${{ matrix.jdk }}
          cache: maven
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.11"
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: benchmarks/processes/memberlist/go.mod
          cache: false
      - name: Rust
        run: rustup toolchain install 1.95 --profile minimal --component rustfmt,clippy && rustup default 1.95
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cargo/registry
            target
          key: cargo-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: ~/.cache/mumbai-compatibility
          key: first-release-${{ runner.os }}-${{ hashFiles('compatibility/releases.py') }}
      - name: Build, lint, test
        run: bash .ci/run

  installation:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - name: Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - name: Install everything as the pages say
        run: python3 tools/check_install.py --programs
      - name: The two commands of the README
        run: |
          python3 -m venv "$RUNNER_TEMP/venv" && . "$RUNNER_TEMP/venv/bin/activate" && pip install 'cryptography>=42'
          cargo run -p conformance
          cargo test -p conformance

  action:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      matrix:
        cases: ["MGP1-FRM-*", "MGP1-LIV-00*"]
    steps:
      # As docs/test-your-node.md shows it: a copy at one commit, beside the node.
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false, ref: "${{ github.sha }}", path: mumbai-gossip }
      - name: Rust, and a node
        run: |
          rustup toolchain install 1.95 --profile minimal && rustup default 1.95
          go build -C mumbai-gossip/examples/minimal-node -o "$PWD/my-node"
      - uses: ./mumbai-gossip
        with:
          wire: ./my-node --id {id} --host {host} --port {port} --seed {seed}
          cases: ${{ matrix.cases }}

  dependencies:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: EmbarkStudios/cargo-deny-action@91bf2b620e09e18d6eb78b92e7861937469acedb # v2.0.17
