#!/usr/bin/env bash
# podman-session: one container with a program in it, checkpointed from one podman store and restored in another, as between two hosts. Run in a
# mount namespace of its own: what it mounts over /usr, /etc and the cgroups is seen by nobody else, and its stores go with the scratch folder.
#   podman-session UNPACKED CRIU SCRATCH PROGRAM NOTES-FOLDER ARGUMENT...
# UNPACKED: folder with the unpacked packages, or - for the machine's own podman. Says ready, then for each line of its input does one move and says
# moved; at the end of the input it removes the container. Anything that fails is one line "cannot: ..." on stdout and status 1.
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

# try WHAT COMMAND...
try() {
  local what=$1
  shift
  "$@" >"$scratch/output" 2>&1 </dev/null || cannot "$what"
}

# on STORE ARGUMENT...: podman with that store. cgroupfs, since no systemd runs in a node; vfs, since overlay on overlay does not work everywhere.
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
    # What the package's maintainer script would have linked; CRIU locks the container's network with it.
    for tool in iptables-restore ip6tables-restore; do ln -sf /usr/sbin/xtables-nft-multi "$scratch/bin/$tool"; done
  fi
  ln -sf "$criu" "$scratch/bin/criu" # Debian 12's own does not work on newer kernels
  mount -t cgroup2 none /sys/fs/cgroup # alone, also where version 1 is beside it
}

import_image() { tar -C "$(dirname "$program")" -c "$(basename "$program")" | on a import - victim && on a save victim >"$scratch/image" && on b load -i "$scratch/image"; }

# The limits are off because in a node no controller is delegated.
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
