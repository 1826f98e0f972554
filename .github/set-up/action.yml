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
      uses: actions/setup-java@d1374f8ac74474200d16ef8ecee22c7ae7a51880 # v6.3.0
      with:
        distribution: temurin
        java-version: ${{ inputs.jdk }}
        cache: maven
    - if: inputs.jdk != ''
      shell: bash
      run: bash "$GITHUB_ACTION_PATH/maven.sh"
    - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      with:
        python-version: ${{ inputs.python }}
    - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
      with:
        go-version-file: benchmarks/processes/memberlist/go.mod
        cache: false
    - if: inputs.cache != ''
      shell: bash
      env:
        TOOLCHAIN: ${{ inputs.rust }}
      run: rustup toolchain install "$TOOLCHAIN" --profile minimal --component rustfmt,clippy && rustup default "$TOOLCHAIN"
    - if: inputs.cache != ''
      uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
      with:
        path: |
          ~/.cargo/registry
          target/debug
        key: cargo-${{ inputs.cache }}-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
