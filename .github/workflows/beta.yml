name: beta

# Shows what the next release of Rust would break, up to six weeks before users install it.
on:
  schedule:
    - cron: "23 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  beta:
    name: the README's commands on beta Rust
    runs-on: ubuntu-26.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/set-up
        with: { cache: beta, rust: beta }
      - run: cargo run -p conformance
      - run: cargo test -p conformance
      - run: cargo test -p conformance-runner -p conformance-observe -p conformance-audit -p conformance-self-tests
