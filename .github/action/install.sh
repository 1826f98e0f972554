#!/usr/bin/env bash
# Builds the suite from the checkout that this action is in, and puts it on the PATH of the next steps.
set -euo pipefail

needed=$(sed -n 's/^rust-version = "\(.*\)".*/\1/p' "$GITHUB_ACTION_PATH/Cargo.toml")

is_new_enough() {
  local version
  version=$(cargo --version | cut -d ' ' -f 2) && printf '%s\n' "$needed" "$version" | sort -C -t . -k 1,1n -k 2,2n
}

# The user's project may pin an older Rust. RUSTUP_TOOLCHAIN outranks that pin, and later steps do not inherit it.
select_toolchain() {
  is_new_enough && return
  for toolchain in $(rustup toolchain list | cut -d ' ' -f 1); do
    export RUSTUP_TOOLCHAIN=$toolchain
    is_new_enough && return
  done
  return 1
}

select_toolchain || {
  echo "::error::building the suite needs Rust $needed or newer; install it before this action"
  exit 3
}
root=${RUNNER_TEMP:-/tmp}/mumbai-conformance
# The suite mostly waits for nodes.
cargo install --quiet --locked --no-default-features --profile quick --path "$GITHUB_ACTION_PATH/conformance" --root "$root"
echo "$root/bin" >>"${GITHUB_PATH:-/dev/null}"
"$root/bin/mumbai-conformance" --version
