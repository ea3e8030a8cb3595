#!/bin/bash
# Runs in the virtual machine of stock-kernel.test.ts. automount(8) serves an indirect and a direct map on n1. An
# ordinary user's programs on n2 are the first to use each entry, and use one entry again after its expiry.
set -u
useradd -m anna && modprobe autofs4 || exit
bin/krglab start --nodes 2 --balance off >/dev/null || exit

use_automounts() {
  local as_anna=(setpriv --reuid=anna --regid=anna --init-groups) name daemon
  cd / && mount --make-rshared / || return
  [ -e /dev/autofs ] || mknod /dev/autofs c 10 235
  for name in first second unused direct; do
    mkdir -p /srv/$name && mount -t tmpfs none /srv/$name && echo $name >/srv/$name/input || return
    echo "$name -fstype=bind :/srv/$name" >>/etc/auto.indirect
  done
  echo '/direct -fstype=bind :/srv/direct' >/etc/auto.direct
  printf '/auto /etc/auto.indirect browse\n/- /etc/auto.direct\n' >/etc/auto.test
  setsid automount --foreground /etc/auto.test &>/dev/null &
  daemon=$!
  until grep -q ' /direct autofs' /proc/mounts && ls /auto | grep -q unused; do sleep 0.2; done

  echo '== started remotely'
  "${as_anna[@]}" krgrun --node n2 sh -c 'echo /auto/*; cat /auto/first/input /direct/input
    echo result >/auto/first/output; [ -e /auto/missing ] || echo no such key'
  cat /srv/first/output
  grep -q ' /auto/unused ' /proc/mounts || echo unused is not mounted

  echo '== migrated'
  coproc job { exec "${as_anna[@]}" sh -c 'echo ready; while read -r path; do cat "$path" 2>&1; done'; }
  read -r <&"${job[0]}" && migrate "$job_PID" n2
  echo /auto/second/input >&"${job[1]}" && head -n 1 <&"${job[0]}"
  # SIGUSR1 makes automount(8) unmount the entries that are not in use.
  for _ in $(seq 20); do grep -q ' /auto/second ' /proc/mounts && kill -USR1 $daemon && sleep 0.5; done
  grep -q ' /auto/second ' /proc/mounts || echo expired
  echo changed >/srv/second/input
  echo /auto/second/input >&"${job[1]}" && head -n 1 <&"${job[0]}"
  kill -KILL "$job_PID" $daemon
}

bin/krglab exec n1 -- timeout 120 bash -c "$(declare -f use_automounts); use_automounts"
