name: search

# Random schedules of faults, generated sequences and property tests (docs/search.md), with new random seeds each day.
on:
  schedule:
    - cron: "47 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-26.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/set-up
        with: { cache: search }
      - name: An hour of random schedules
        run: |
          cargo run --release -p conformance -- search --mix rust --time 30m --seed "$(date +%Y%m%d)" --output found
          cargo run --release -p conformance -- search --time 30m --seed "$(date +%Y%m%d)" --output found
      - name: Fresh sequences against the model
        if: ${{ !cancelled() }}
        run: cargo run --release -p conformance -- sequences --time 5m --output found
      - name: Fresh inputs for the property tests
        if: ${{ !cancelled() }}
        run: CONFORMANCE_SEED="$(date +%Y%m%d)" CONFORMANCE_SCALE=25 cargo test -p conformance --test properties
      - name: The search finds planted faults
        run: cargo test -p conformance-self-tests --test suite -- --ignored --nocapture planted
      - name: Keep the scenario or the sequence of a finding
        if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: found
          path: found
