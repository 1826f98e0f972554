name: compatibility

# ci.yml calls this for each change, and release.yml before it publishes.
on:
  workflow_call:

permissions:
  contents: read

jobs:
  compat:
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # The previous release is built from the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: ./.github/set-up
        with: { cache: compat }
      - uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ~/.cache/mumbai-compatibility
          key: previous-release-${{ runner.os }}-${{ hashFiles('tests/compatibility/previous-release') }}
      - run: .ci/run compat
