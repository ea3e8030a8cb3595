#!/usr/bin/env bash
# The podman baseline of the downtime benchmark, started on a lab node by podman.ts. Runs PROGRAM in a
# container, checkpoints the container in one podman store and restores it in another, as if between two hosts.
#
#   podman-session.sh UNPACKED CRIU SCRATCH PROGRAM NOTES-FOLDER ARGUMENT...
#
# UNPACKED is a directory with podman's unpacked packages, or - to use the installed podman. The stores are
# created in SCRATCH. NOTES-FOLDER is mounted in the container, for the program's pause log.
#
# Run this script in a separate mount namespace, because it mounts over /usr, /etc and /sys/fs/cgroup.
#
# The script prints "ready" and the tool versions. Each line on stdin then triggers one checkpoint and restore,
# after which the script prints "moved". At EOF the script removes the container. On any failure, the script
# prints one line "cannot: ..." to stdout and exits with status 1.
set -u -o pipefail
unpacked=$1 criu=$2 scratch=$3 program=$4 notes=$5
shift 5
mkdir -p "$scratch/bin" || exit 1

cannot() {
  local said
  said=$(tail -n 3 "$scratch/output" | tr '\n' ' ' | cut -c1-400)
  printf 'cannot: %s%s\n' "$1" "${said:+: $said}"
  exit 1
}

# try WHAT COMMAND...: runs the command silently. On failure, reports WHAT and exits.
try() {
  local what=$1
  shift
  "$@" >"$scratch/output" 2>&1 </dev/null || cannot "$what"
}

# on STORE ARGUMENT...: runs podman with the named store. Uses cgroupfs because lab nodes do not run systemd,
# and the vfs storage driver because overlayfs on top of overlayfs does not work everywhere.
on() {
  local store=$scratch/$1
  shift
  podman --root "$store/storage" --runroot "$store/run" --tmpdir "$store/tmp" --storage-driver vfs --cgroup-manager cgroupfs --runtime runc \
    --events-backend none "$@"
}

prepare() {
  mount --make-rprivate / || return
  if [ "$unpacked" != - ]; then
    mount -t overlay overlay -o "lowerdir=$unpacked/usr:/usr" /usr && mount -t overlay overlay -o "lowerdir=$unpacked/etc:/etc" /etc || return
    # Create the links that the package's maintainer script would have created. CRIU uses these tools to
    # lock the container's network.
    for tool in iptables-restore ip6tables-restore; do ln -sf /usr/sbin/xtables-nft-multi "$scratch/bin/$tool"; done
  fi
  ln -sf "$criu" "$scratch/bin/criu" # Debian 12's CRIU does not work on newer kernels
  mount -t cgroup2 none /sys/fs/cgroup # expose only cgroup v2, even on a hybrid v1/v2 system
}

import_image() { tar -C "$(dirname "$program")" -c "$(basename "$program")" | on a import - victim && on a save victim >"$scratch/image" && on b load -i "$scratch/image"; }

# The PID limit is disabled because no cgroup controller is delegated to a lab node.
start() {
  on a run -d --name victim --network none --pids-limit 0 --security-opt seccomp=unconfined -v "$notes:/notes" victim:latest \
    "/$(basename "$program")" /notes/podman "$@"
}

try 'mount setup' prepare
PATH=$scratch/bin:$PATH
command -v podman runc >"$scratch/output" 2>&1 || cannot 'podman or runc is not installed; run scripts/setup-bench'
try 'podman import' import_image
try 'podman run' start "$@"
from=a to=b
trap '{ on a rm -t 0 -f victim; on b rm -t 0 -f victim; } >/dev/null 2>&1' EXIT
printf 'ready %s, %s\n' "$(podman --version)" "$(runc --version | head -n 1)"
while read -r _; do
  try 'podman container checkpoint' on $from container checkpoint --export "$scratch/archive" --compress none victim
  try 'podman container restore' on $to container restore --import "$scratch/archive"
  on $from rm -f victim >/dev/null 2>&1
  rm -f "$scratch/archive"
  read -r from to <<<"$to $from"
  echo moved
done
