# The first upload needs these steps:
#
# 1. Reserve the names. On PyPI: mumbai-gossip, and mumbai-conformance with this workflow and its `pypi` environment as
#    trusted publisher. On crates.io: mumbai-gossip and mumbai-gossip-proto. On Maven Central: the group of pom.xml,
#    which needs a domain or an account as proof. On the repository's host: an organization and the container image.
# 2. Check `repository` in Cargo.toml. Add it to pom.xml (`url`, `scm`) and both pyproject.toml files (`project.urls`).
# 3. Make the links in python-node/README.md absolute, because PyPI does not resolve relative links.
# 4. Replace the placeholder URL in the pages, and let docs/test-your-node.md use the action without a copy.
# 5. Add the names to tests/repository/test_names.py, which rejects commands that install an unpublished name.

name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  MATURIN: maturin==1.17.3
  TWINE: twine==7.0.0

jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        include:
          # With zig, the programs need only glibc 2.17: all distributions since 2014.
          - { os: ubuntu-26.04, target: x86_64-unknown-linux-gnu, options: --zig --compatibility manylinux2014 }
          - { os: ubuntu-26.04-arm, target: aarch64-unknown-linux-gnu, options: --zig --compatibility manylinux2014 }
          - { os: ubuntu-26.04, target: x86_64-unknown-linux-musl, options: --zig --compatibility musllinux_1_2 }
          - { os: ubuntu-26.04-arm, target: aarch64-unknown-linux-musl, options: --zig --compatibility musllinux_1_2 }
          - { os: macos-26, target: aarch64-apple-darwin }
          - { os: macos-26-intel, target: x86_64-apple-darwin }
          - { os: windows-2025, target: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: { python-version: "3.15" }
      - name: Rust
        run: |
          rustup toolchain install 1.100 --profile minimal && rustup default 1.100
          rustup target add ${{ matrix.target }}
      - name: Build the wheel
        run: |
          pip install "$MATURIN" ziglang==0.17.1
          maturin build --profile dist --locked --manifest-path conformance/Cargo.toml --target ${{ matrix.target }} --out dist ${{ matrix.options }}
      - name: The installed suite tests the Python node
        env: { TARGET: "${{ matrix.target }}" }
        run: |
          # pip installs wheels for musl only where the system has it. Their program runs everywhere.
          if [[ $TARGET == *musl ]]; then
            unzip -q dist/*.whl -d unpacked
            chmod +x unpacked/*.data/scripts/mumbai-conformance
            PATH=$(echo "$PWD"/unpacked/*.data/scripts):$PATH
          else
            pip install --no-index --find-links dist mumbai-conformance
          fi
          cd python-node
          mumbai-conformance run --profile core,membership --case 'MGP1-FRM-*' --case 'MGP1-LIV-00*' -- \
            python -m mumbai_gossip run --id '{id}' --host '{host}' --port '{port}' --seed '{seed}'
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: suite-${{ matrix.target }}
          path: dist/*

  nodes:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      # No job that builds a published file restores a cache, because any other workflow could have written it.
      - uses: actions/setup-java@d1374f8ac74474200d16ef8ecee22c7ae7a51880 # v6.3.0
        with: { distribution: temurin, java-version: "25" }
      - run: bash .github/set-up/maven.sh
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with: { python-version: "3.15" }
      - name: The tag is the version of all packages
        if: startsWith(github.ref, 'refs/tags/')
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -Fx "version = \"$version\"" Cargo.toml
          grep -Fx "  <version>$version</version>" java-node/pom.xml
          grep -Fx "__version__ = \"$version\"" python-node/mumbai_gossip/__init__.py
      - name: Rust, Java and Python
        run: |
          rustup toolchain install 1.100 --profile minimal && rustup default 1.100
          # Distributions since 2014 have this version of glibc.
          pip install cargo-zigbuild==0.25.1 ziglang==0.17.1 "$MATURIN" build
          cargo-zigbuild zigbuild --profile dist --locked -p mumbai-gossip --target x86_64-unknown-linux-gnu.2.17
          mvn -q -B -f java-node/pom.xml -P release -Dgpg.skip package
          python -m build --outdir dist ./python-node
          cp java-node/target/mumbai-gossip.jar java-node/target/*-{sources,javadoc}.jar dist/
          tar -C target/x86_64-unknown-linux-gnu/dist -czf dist/mumbai-gossip-x86_64-unknown-linux-gnu.tar.gz mumbai-gossip
      - name: Source distribution of the suite
        # It needs the specification and the vectors, so it has the whole repository.
        run: |
          options='manifest-path = "conformance/Cargo.toml"\nsdist-generator = "git"'
          sed "s|^\[tool.maturin\]|&\n$options|" conformance/pyproject.toml >pyproject.toml
          git add pyproject.toml
          maturin sdist --out dist
      - name: Specification and vectors
        run: tar -czf dist/spec-and-fixtures.tar.gz spec fixtures
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: nodes
          path: dist/*

  compatibility:
    uses: ./.github/workflows/compatibility.yml

  publish:
    if: startsWith(github.ref, 'refs/tags/')
    needs: [suite, nodes, compatibility]
    runs-on: ubuntu-26.04
    environment: pypi
    permissions:
      contents: write
      # PyPI trusts this workflow: no token is stored.
      id-token: write
    steps:
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { path: assets, merge-multiple: true }
      - name: PyPI
        run: pipx run "$TWINE" upload --non-interactive --skip-existing assets/mumbai_conformance-*
      - name: Checksums
        run: cd assets && sha256sum -- * >SHA256SUMS && cat SHA256SUMS
      - name: Release
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes assets/*
        env:
          GH_TOKEN: ${{ github.token }}
