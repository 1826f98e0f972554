#!/usr/bin/env bash
# Puts the Maven that the Java node needs on the PATH of a job's next steps, because GitHub's runners can have an older
# version. The runner's own Maven downloads it, and so uses the mirror that the job has configured.
set -euo pipefail

version=3.10.3
sha256=b1700e1b386c37af31b844749c33b478b7074646af6bd7f399eede47538176a1

# In the job's working directory, Maven would read the user's project.
cd "$(mktemp -d "$RUNNER_TEMP/maven.XXXXXX")"
mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
  "-Dartifact=org.apache.maven:apache-maven:$version:tar.gz:bin" -DoutputDirectory=.
archive=apache-maven-$version-bin.tar.gz
shasum --algorithm 256 --check <<<"$sha256  $archive"
tar -xzf "$archive"
echo "$PWD/apache-maven-$version/bin" >>"$GITHUB_PATH"
