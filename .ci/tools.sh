# shellcheck shell=bash
# Finds or installs the tools that the steps of .ci/run need.

TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# The suite cannot tell its checkout from a target directory in another place.
if [[ $TARGET != "$(pwd -P)/target" ]]; then export MUMBAI_CONFORMANCE_CHECKOUT=$PWD; fi
# Binaries that are unpacked or built here instead of being installed on the machine.
TOOLS=$TARGET/tools
PATH=$TOOLS:$PATH:/usr/sbin

OLDEST_JDK=25
# The exit status with which a step reports that it cannot run on this machine.
SKIPPED=77

fail() { echo "$*" >&2; exit 1; }
skip() { echo "skipped: $*"; exit "$SKIPPED"; }

as_root() {
  if ((EUID)); then sudo --preserve-env env "PATH=$PATH" "$@"; else "$@"; fi
}

# Runs a command without privileges, so that a run as root notices what would fail for other users. Root becomes an
# ordinary user of a new user namespace, who still owns root's files.
as_ordinary_user() {
  local unshare=(unshare --map-user 1000 --map-group 1000)
  if ((EUID == 0)) && "${unshare[@]}" true 2>/dev/null; then
    # Java would look up the home of the new user id, and Maven would miss its repository.
    MAVEN_OPTS="${MAVEN_OPTS:-} -Duser.home=$HOME" "${unshare[@]}" "$@"
  else
    "$@"
  fi
}

# Runs a command as this user, in a network namespace that has only 127.0.0.1 and ::1, as macOS does.
with_one_loopback_address() {
  local set_up='ip link set lo up && ip address del 127.0.0.1/8 dev lo && ip address add 127.0.0.1/32 dev lo'
  as_root unshare --net true || skip "this machine cannot create a network namespace"
  as_root unshare --net sh -c "$set_up"' && exec "$@"' - \
    setpriv --reuid "$(id -u)" --regid "$(id -g)" --init-groups env "HOME=$HOME" "$@"
}

# Installs the Debian packages whose commands are missing. Each argument is COMMAND:PACKAGE.
install_missing() {
  local pair missing=()
  for pair in "$@"; do
    command -v "${pair%%:*}" >/dev/null || missing+=("${pair#*:}")
  done
  ((${#missing[@]})) || return 0
  command -v apt-get >/dev/null || fail "install these packages first (Debian's names): ${missing[*]}"
  echo "installing ${missing[*]}"
  as_root apt-get update -qq
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# Unpacks one binary of a Debian package into $TOOLS. Installing the package would start a server.
unpack_binary() {
  local package=$1 binary=$2 directory
  directory=$(mktemp -d)
  echo "unpacking ${binary##*/} from the package $package"
  (cd "$directory" && apt-get download -qq "$package" && dpkg-deb --extract ./*.deb files)
  install -D "$directory/files/$binary" "$TOOLS/${binary##*/}"
  rm -r "$directory"
}

use_python_tools() {
  if ! cmp -s .ci/requirements.txt "$TARGET/venv/requirements.txt"; then
    echo "installing the Python tools into $TARGET/venv"
    python3 -m venv --clear "$TARGET/venv"
    # Most modules are never imported, so compiling all of them would waste time.
    "$TARGET/venv/bin/pip" install --quiet --disable-pip-version-check --no-compile -r .ci/requirements.txt
    cp .ci/requirements.txt "$TARGET/venv"
  fi
  PATH=$TARGET/venv/bin:$PATH
}

# Puts a `python3` without any packages on PATH, because a user's Python lacks those of this machine.
use_bare_python() {
  python3 -m venv --clear --without-pip "$TARGET/bare-python"
  PATH=$TARGET/bare-python/bin:$PATH
  unset PYTHONPATH
}

# Sets JAVA_HOME, and makes sure that a step uses no other JDK and nothing that another JDK has built.
use_jdk() {
  if [[ -z ${JAVA_HOME:-} ]]; then
    JAVA_HOME=$(java -XshowSettings:properties -version 2>&1 | sed -n 's/^ *java\.home = //p')
  fi
  export JAVA_HOME
  # Maven's runs are too short to benefit from the optimizing compiler.
  export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC}
  PATH=$JAVA_HOME/bin:$PATH
  # Neither Maven nor the suite compiles again merely because the JDK has changed.
  if ! cmp -s "$JAVA_HOME/release" java-node/target/jdk-release; then
    rm -rf java-node/target
    install -D -m 644 "$JAVA_HOME/release" java-node/target/jdk-release
  fi
}

# Prints the feature release of the JDK in a directory, such as 21.
jdk_release() { sed -n 's/^JAVA_VERSION="\([0-9]*\).*/\1/p' "$1/release"; }

# Prints the supported JDKs, oldest first: those in JDKS, or else JAVA_HOME and those in the usual directories.
all_jdks() {
  local homes=("$JAVA_HOME" /usr/lib/jvm/* "$HOME"/.sdkman/candidates/java/*) home
  if [[ -n ${JDKS:-} ]]; then read -ra homes <<<"$JDKS"; fi
  for home in "${homes[@]}"; do
    if [[ -x $home/bin/javac && -f $home/release ]] && (($(jdk_release "$home") >= OLDEST_JDK)); then
      echo "$(jdk_release "$home") $(realpath "$home")"
    elif [[ -n ${JDKS:-} ]]; then
      fail "JDKS names $home, which is not a JDK of version $OLDEST_JDK or newer"
    fi
  done | sort --version-sort --unique | cut -d ' ' -f 2-
}

# Runs Maven on the Java node, and shows its log if it fails. `--quiet` would hide a warning that caused the failure.
maven() {
  local log
  log=$(mvn --batch-mode --no-transfer-progress -f java-node/pom.xml "$@" 2>&1) || fail "$log"
}

# Provides Gradle from conda-forge, because Debian's version 4 is too old for the README's build script. Gradle runs on
# the JDK in JAVA_HOME, so its package is installed without a second JDK. Without conda or micromamba, its test is
# skipped.
use_gradle() {
  local installer
  installer=$(command -v micromamba || command -v conda) || return 0
  [[ -x $TARGET/gradle/bin/gradle ]] ||
    "$installer" create --quiet --yes --prefix "$TARGET/gradle" --override-channels --channel conda-forge --no-deps \
      'gradle=9'
  PATH=$TARGET/gradle/bin:$PATH
}

use_go() {
  # Distributions often package an older Go.
  local wanted found
  wanted=$(awk '$1 == "go" { print $2 }' benchmarks/processes/memberlist/go.mod)
  found=$(GOTOOLCHAIN=local go env GOVERSION)
  printf '%s\n' "$wanted" "${found#go}" | sort --version-sort --check=quiet ||
    fail "this step needs Go $wanted or newer, but $(command -v go) is $found; install a newer Go"
}

# Provides Traefik, CoreDNS and a recent nginx from conda-forge, because Debian 12 and Ubuntu 24.04 lack them. GitHub's
# runners have conda. Without conda or micromamba their tests are skipped, which is an error on GitHub.
use_consumers() {
  local installer
  if ! installer=$(command -v micromamba || command -v conda); then
    [[ -z ${GITHUB_ACTIONS:-} ]] || fail "the recipe tests need conda or micromamba; install one in .github/set-up"
    return 0
  fi
  [[ -x $TARGET/consumers/bin/traefik ]] ||
    "$installer" create --quiet --yes --prefix "$TARGET/consumers" --override-channels --channel conda-forge \
      traefik coredns 'nginx>=1.27.3'
  PATH=$TARGET/consumers/bin:$PATH
}

# Provides Podman. Docker's client and Compose, which talk to Podman's socket, come from conda-forge if they are missing,
# because Debian's package would start an engine. Without conda or micromamba, their tests are skipped.
use_podman() {
  local installer
  install_missing podman:podman runc:runc catatonit:catatonit /usr/lib/podman/netavark:netavark \
    /usr/lib/podman/aardvark-dns:aardvark-dns ip:iproute2 iptables:iptables conntrack:conntrack
  docker compose version &>/dev/null && return
  installer=$(command -v micromamba || command -v conda) || return 0
  [[ -x $TARGET/docker/bin/docker-compose ]] ||
    "$installer" create --quiet --yes --prefix "$TARGET/docker" --override-channels --channel conda-forge \
      docker-cli docker-compose
  PATH=$PATH:$TARGET/docker/bin
}

use_actionlint() {
  install_missing shellcheck:shellcheck
  command -v actionlint >/dev/null && return
  local version=1.7.12
  if command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --prefix "$TARGET/actionlint" --override-channels --channel conda-forge \
      "actionlint=$version"
    install -D "$TARGET/actionlint/bin/actionlint" "$TOOLS/actionlint"
  else
    use_go
    echo "building actionlint"
    GOBIN=$TOOLS go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
  fi
}

use_chromium() {
  [[ -n ${CHROMIUM:-} ]] || command -v chromium chromium-browser google-chrome >/dev/null ||
    install_missing chromium:chromium
}

use_prometheus() {
  command -v prometheus >/dev/null && command -v promtool >/dev/null && return
  as_root apt-get update -qq
  unpack_binary prometheus usr/bin/prometheus
  # Debian 13 has promtool in a package of its own.
  if apt-cache show promtool 2>/dev/null | grep '^Package: promtool$' >/dev/null; then
    unpack_binary promtool usr/bin/promtool
  else
    unpack_binary prometheus usr/bin/promtool
  fi
}
