name: audit

# Deliberately broken nodes show whether the suite still finds their faults:
# conformance/audit/README.md.
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sample:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.11"
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: examples/minimal-node/go.mod
          cache: false
      - name: Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - name: Thirty faults at random
        run: |
          pip install cryptography
          cargo run -p conformance -- audit --sample 30
