#!/usr/bin/env bash
# Prepares an upload of the reports. The output `name` is a name that this job has not tried yet, because the artifacts
# of a workflow run need different names. The output `directory` is a pattern that matches only the reports' directory.
set -euo pipefail

# The runner empties this directory before each job.
tried=$RUNNER_TEMP/mumbai-conformance-artifacts
touch "$tried"

# Prints the name for an attempt: the requested name, then that name with the command and the job, then with a number.
name_for() {
  local name=${MUMBAI_ACTION_ARTIFACT//[$'\r\n']/}
  if (($1 > 0)); then name+=-${MUMBAI_ACTION_COMMAND:-run}-$GITHUB_JOB; fi
  name+=$MUMBAI_ACTION_MATRIX_SUFFIX
  # With a hyphen, the number could be taken for the suffix of another job of the matrix.
  if (($1 > 1)); then name+=.$1; fi
  echo "$name"
}

attempt=0
while grep -qixF -- "$(name_for "$attempt")" "$tried"; do ((++attempt)); done
name=$(name_for "$attempt")
echo "$name" >>"$tried"

# Brackets make a wildcard literal. A leading `!`, `#` or `~` would start an exclusion, a comment or a home directory.
directory=$(sed -e 's/[[*?]/[&]/g' -e 's|^[!#~]|./&|' <<<"${MUMBAI_ACTION_REPORTS:-conformance-report}")

printf 'name=%s\ndirectory=%s\n' "$name" "$directory" >>"$GITHUB_OUTPUT"
