#!/usr/bin/env bash
# Boots systemd in namespaces of its own, and installs, starts, kills and stops the service of deploy/systemd there.
# test_systemd.py runs it as root, with the path of the binary.
set -euo pipefail

install_service() {
  install --mode 755 "$1" /usr/local/bin/mumbai-gossip
  install -D --mode 644 deploy/systemd/config.toml /etc/mumbai-gossip/config.toml
  (umask 077; mumbai-gossip keygen >/etc/mumbai-gossip/cluster.key)
  install --mode 644 deploy/systemd/mumbai-gossip.service /etc/systemd/system/
}

check_service() {
  echo "it starts, and programs of this host can use it"
  systemctl start mumbai-gossip
  mumbai-gossip set city mumbai
  until grep --quiet --no-messages mumbai /var/lib/mumbai-gossip/state.json; do sleep 0.1; done
  echo "it starts again after a crash, with its entries"
  systemctl kill --signal KILL mumbai-gossip
  until [[ $(systemctl show --property NRestarts --value mumbai-gossip) == 1 ]] && systemctl is-active --quiet mumbai-gossip; do sleep 0.1; done
  [[ $(mumbai-gossip get city) == '"mumbai"' ]]
  echo "it starts again after SIGHUP"
  systemctl kill --signal HUP mumbai-gossip
  until [[ $(systemctl show --property NRestarts --value mumbai-gossip) == 2 ]] && systemctl is-active --quiet mumbai-gossip; do sleep 0.1; done
  echo "it stops without an error"
  systemctl stop mumbai-gossip
  [[ $(systemctl show --property Result --value mumbai-gossip) == success ]]
  echo "it tries again until its name has an address"
  sed --in-place 's/^host = .*/host = "host.example.org"/' /etc/mumbai-gossip/config.toml
  systemctl start --no-block mumbai-gossip
  until [[ $(systemctl show --property NRestarts --value mumbai-gossip) == 1 ]]; do sleep 0.1; done
  echo 192.0.2.10 host.example.org >>/etc/hosts
  until systemctl is-active --quiet mumbai-gossip; do sleep 0.1; done
  systemctl stop mumbai-gossip
  echo "wrong settings end it for good"
  echo 'port = 70000' >/etc/mumbai-gossip/config.toml
  ! systemctl start mumbai-gossip 2>/dev/null
  [[ $(systemctl is-active mumbai-gossip) == failed ]]
}

case ${1:?name the program to test} in
  --boot)
    mount -t tmpfs tmpfs /run
    # systemd expects this of a container manager, and passes credentials by it.
    mount --make-rshared /
    for folder in etc var usr/local; do
      changes=/run/changes/$folder
      mkdir -p "$changes" "$changes.work"
      mount -t overlay overlay -o "lowerdir=/$folder,upperdir=$changes,workdir=$changes.work" "/$folder"
    done
    umount --recursive /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    ip link set lo up
    ip address add 192.0.2.10 dev lo
    echo 192.0.2.10 gossip.example.org >>/etc/hosts
    install_service "$2"
    systemd-analyze verify mumbai-gossip.service
    systemd-analyze security --offline=yes --threshold=20 /etc/systemd/system/mumbai-gossip.service >/dev/null

    # Only this service and empty targets, not the services of the host. There is no journal.
    mkdir -p /run/units/mumbai-gossip.service.d
    cp /etc/systemd/system/mumbai-gossip.service /run/units
    printf '[Service]\nStandardOutput=append:/run/output\nStandardError=inherit\n' >/run/units/mumbai-gossip.service.d/output.conf
    for target in sysinit basic shutdown network-online; do
      printf '[Unit]\nDefaultDependencies=no\n' >"/run/units/$target.target"
    done
    export container=check SYSTEMD_UNIT_PATH=/run/units
    "$0" --inside &
    exec /lib/systemd/systemd --unit=basic.target --log-target=console
    ;;
  --inside)
    until systemctl is-active --quiet basic.target 2>/dev/null; do sleep 0.1; done
    status=0
    timeout 60 "$0" --check || status=$?
    if ((status)); then
      systemctl status --no-pager mumbai-gossip || true
      cat /run/output
    fi
    systemctl --force exit "$status"
    ;;
  --check) check_service ;;
  *)
    node=$(realpath "$1")
    cd "$(dirname "$0")/../.."
    # A control group of its own, because systemd takes over the root of those that it sees.
    group=$(findmnt --noheadings --output TARGET --types cgroup2 | head -n 1)/check-systemd-$$
    mkdir "$group"
    trap 'find "$group" -depth -type d -exec rmdir {} \;' EXIT
    (echo 0 >"$group/cgroup.procs"; exec unshare --fork --pid --kill-child --mount --mount-proc --net --ipc --uts --cgroup "tests/system/${0##*/}" --boot "$node")
    ;;
esac
