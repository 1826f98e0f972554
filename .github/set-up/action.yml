name: Set up the toolchains
description: Installs the toolchains for a step of .ci/run, and restores the build caches.

inputs:
  cache:
    description: The name of the job's cargo cache. Leave it empty for a job that does not use Rust.
    default: ""
  rust:
    description: The Rust toolchain, by its name in rustup.
    default: "1.100"
  jdk:
    description: The version of the JDK. Leave it empty for a job that uses neither Java nor Maven.
    default: "25"
  python:
    description: The version of Python.
    default: "3.15"

runs:
  using: composite
  steps:
    - if: inputs.jdk != ''
      uses: actions/setup-java@b6effb05e454b25005698d916606bdc6ffcbf961 # v5.7.0
      with:
        distribution: temurin
        java-version: ${{ inputs.jdk }}
        cache: maven
    - if: inputs.jdk != ''
      shell: bash
      run: bash "$GITHUB_ACTION_PATH/maven.sh"
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with:
        python-version: ${{ inputs.python }}
    - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
      with:
        go-version-file: benchmarks/processes/memberlist/go.mod
        cache: false
    - if: inputs.cache != ''
      shell: bash
      env:
        TOOLCHAIN: ${{ inputs.rust }}
      run: rustup toolchain install "$TOOLCHAIN" --profile minimal --component rustfmt,clippy && rustup default "$TOOLCHAIN"
    - if: inputs.cache != ''
      uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: |
          ~/.cargo/registry
          target/debug
        key: cargo-${{ inputs.cache }}-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
