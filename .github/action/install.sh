#!/usr/bin/env bash
# Builds the suite from the checkout that this action is in, and puts it on the PATH of the next steps.
set -euo pipefail

command -v cargo >/dev/null || {
  echo "::error::building the suite needs cargo: install Rust 1.95 or newer before this action"
  exit 3
}
root=${RUNNER_TEMP:-/tmp}/mumbai-conformance
# The suite mostly waits for nodes.
cargo install --quiet --locked --no-default-features --profile quick --path "$GITHUB_ACTION_PATH/conformance" --root "$root"
echo "$root/bin" >>"${GITHUB_PATH:-/dev/null}"
"$root/bin/mumbai-conformance" --version
