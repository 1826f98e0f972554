name: audit

# Shows whether the suite still finds the faults of broken nodes, and still accepts correct nodes.
# See conformance/audit/README.md.
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sample:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/set-up
        with: { cache: audit }
      - name: Thirty faults at random
        run: cargo run -p conformance-audit -- --adapter --sample 30

  table:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/set-up
        with: { cache: audit }
      - name: The whole detection table
        run: cargo run -p conformance-audit -- --table

  mutants:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/set-up
        with: { cache: audit }
      - name: Thirty mechanical mutants, with a new random seed each day
        # An explicit shell sets pipefail.
        shell: bash
        run: cargo run -p conformance-audit -- --mutants 30 --seed "$GITHUB_RUN_ID" | tee -a "$GITHUB_STEP_SUMMARY"

  variants:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/set-up
        with: { cache: audit }
      - name: The permitted variants, in new groups and with fresh sequences each day
        # An explicit shell sets pipefail.
        shell: bash
        run: >-
          cargo run -p conformance-audit -- --variants --only alarms --split --groups 10 --sequences 300
          --seed "$GITHUB_RUN_ID" | tee -a "$GITHUB_STEP_SUMMARY"
