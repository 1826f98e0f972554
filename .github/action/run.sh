#!/usr/bin/env bash
# Runs the suite with the action's inputs, adds its summary to the job page, and exits with the suite's exit status.
set -u

COMMAND=${COMMAND:-run}
SEED=${SEED:-1}
REPORTS=${REPORTS:-conformance-report}

# Exits with a status that later steps can read as the output `exit-status`.
leave() {
  echo "exit-status=$1" >>"${GITHUB_OUTPUT:-/dev/null}"
  exit "$1"
}

warn_unless_boolean() {
  case $2 in
    true | false | "") ;;
    *) echo "::warning::'$1' is off because its value is neither 'true' nor 'false'; to turn it on, write '$1: true'" ;;
  esac
}

warn_unless_boolean only-mine "${ONLY_MINE:-}"
warn_unless_boolean strict "${STRICT:-}"
warn_unless_boolean fail-on-retry "${FAIL_ON_RETRY:-}"

# An earlier step may have used the same directory. If this step writes no reports, the old ones must not stand in.
rm -f -- "$REPORTS"/{report.html,report.json,junit.xml,summary.md,badge.svg}
rm -f -- "$REPORTS"/bundles/*/*{,/first-attempt}/{bundle.json,datagrams.ndjson,datagrams.pcap,node.log,capture.pcap,failure.txt,keys}

arguments=("$COMMAND" --seed "$SEED")
case $COMMAND in
  run)
    arguments+=(--badge "$REPORTS/badge.svg")
    if [[ -n ${SCENARIOS:-} || ${ONLY_MINE:-} == true ]]; then
      echo "::error::'scenarios' and 'only-mine' need 'command: interop'; to select test cases, use 'cases'"
      leave 2
    fi
    ;;
  interop)
    if [[ -n ${ADAPTER:-}${CASES:-} ]]; then
      echo "::error::'adapter' and 'cases' do not apply to 'command: interop'; to select scenarios, use 'scenarios'"
      leave 2
    fi
    [[ ${ONLY_MINE:-} == true ]] && arguments+=(--only-mine)
    # The installed suite contains only the Rust node. The Java and Python nodes are in the action's own checkout.
    export MUMBAI_CONFORMANCE_CHECKOUT=${GITHUB_ACTION_PATH:-}
    ;;
  *)
    echo "::error::'command' must be 'run' or 'interop'"
    leave 2
    ;;
esac
if [[ -n ${IMPLEMENTATION:-} ]]; then
  if [[ -n ${WIRE:-}${ADAPTER:-}${PROFILES:-} ]]; then
    echo "::error::'implementation' cannot be combined with 'wire', 'adapter' or 'profiles'; put those settings in the file"
    leave 2
  fi
  arguments+=(--impl "$IMPLEMENTATION")
elif [[ -z ${WIRE:-}${ADAPTER:-} ]]; then
  echo "::error::nothing to test; set 'wire' (a command that starts the node), 'adapter', or 'implementation'"
  leave 2
fi
[[ ${STRICT:-} == true ]] && arguments+=(--strict)
[[ ${FAIL_ON_RETRY:-} == true ]] && arguments+=(--fail-on-retry)
[[ -n ${WIRE:-} ]] && arguments+=(--wire "$WIRE")
[[ -n ${ADAPTER:-} ]] && arguments+=(--adapter "$ADAPTER")
[[ -n ${PROFILES:-} ]] && arguments+=(--profile "$PROFILES")
while IFS= read -r pattern; do
  [[ -n $pattern ]] && arguments+=(--case "$pattern")
done <<<"${CASES:-}"
while IFS= read -r pattern; do
  [[ -n $pattern ]] && arguments+=(--skip "$pattern")
done <<<"${SKIP:-}"
while IFS= read -r name; do
  [[ -n $name ]] && arguments+=(--scenario "$name")
done <<<"${SCENARIOS:-}"

arguments+=(
  --html "$REPORTS/report.html" --json "$REPORTS/report.json" --junit "$REPORTS/junit.xml"
  --markdown "$REPORTS/summary.md" --bundle "$REPORTS/bundles"
)

# The output quotes the node's log, and the runner must not take any of those lines for a workflow command.
token=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
echo "::stop-commands::$token"
mumbai-conformance "${arguments[@]}" 2>&1
status=$?
printf '\n::%s::\n' "$token"
if [[ -s $REPORTS/summary.md ]]; then
  cat -- "$REPORTS/summary.md"
else
  printf '### Mumbai Gossip: no verdict\n\nThe suite exited with status %s and wrote no report. See the log of this step.\n' "$status"
fi >>"${GITHUB_STEP_SUMMARY:-/dev/null}"
leave "$status"
