name: search

# Random schedules of faults (docs/scenarios.md), other ones each day.
on:
  schedule:
    - cron: "47 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.11"
      - name: Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - name: An hour of random schedules
        run: |
          pip install cryptography
          cargo run --release -p conformance -- search --mix rust --time 30m --seed "$(date +%Y%m%d)" --output found
          cargo run --release -p conformance -- search --time 30m --seed "$(date +%Y%m%d)" --output found
      - name: The search finds planted faults
        run: cargo test -p conformance --test suite -- --ignored --nocapture planted
      - name: Keep the scenario file of a finding
        if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: found
          path: found
