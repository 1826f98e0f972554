name: compatibility

# Tests the guarantees to every release, each week and before each release. For a change, ci.yml names fewer steps.
on:
  schedule:
    - cron: "41 4 * * 2"
  workflow_dispatch:
  workflow_call:
    inputs:
      steps:
        description: The steps of .ci/run, as a JSON array
        type: string

permissions:
  contents: read

jobs:
  compat:
    name: ${{ matrix.step }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(inputs.steps || '["compat", "older-releases"]') }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # The releases are built from the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: ./.github/set-up
        with: { cache: compat }
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: ~/.cache/mumbai-compatibility
          key: releases-${{ matrix.step }}-${{ runner.os }}-${{ hashFiles('tests/support/releases.py') }}
          restore-keys: releases-${{ matrix.step }}-${{ runner.os }}-
      - run: .ci/run ${{ matrix.step }}
