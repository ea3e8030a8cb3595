#!/bin/bash
# Runs in the virtual machine of stock-kernel.test.ts. An ordinary user starts two jobs that each need 60 % of the
# machine's free memory. Prints the jobs' results and the number of OOM kills, first with the memory guard, and
# then without the guard.
set -u
useradd -m anna && gcc -O1 -o /usr/bin/hog test/fixtures/hog.c || exit
# A lab keeps its nodes' disks under /run, and the checkpoint quota is a share of that file system.
mkdir /var/tmp/run && mount --bind /var/tmp/run /run || exit
bin/krglab start --nodes 1 --disks shared >/dev/null || exit

run_jobs() {
  local mib=$(($(awk '/^MemAvailable/ { print $2 }' /proc/meminfo) * 6 / 10240))
  cd "$(mktemp -d)" && mkfifo older.in younger.in || return
  krgrun hog <older.in >older.out &
  local older=$!
  exec 3>older.in
  echo $mib >&3
  until grep -q holds older.out; do sleep 0.2; done
  krgrun --home hog <younger.in >younger.out &
  local younger=$!
  exec 4>younger.in
  echo $mib >&4
  until krgadm why $younger | grep -o 'suspended to disk' || ! kill -0 $older || ! kill -0 $younger; do sleep 0.5; done
  trap '' PIPE
  echo 0 >&3
  echo 0 >&4
  for pid in $older $younger; do
    wait $pid
    echo "status $? $(cat ./*.out | grep -c "^intact $pid $$")"
  done
}

for balancing in on off; do
  [ $balancing = on ] || bin/krglab exec n1 -- krgadm cluster stop --stay >/dev/null || exit
  echo "== balancing $balancing"
  bin/krglab exec n1 -- timeout 300 setpriv --reuid=anna --regid=anna --init-groups \
    bash -c "$(declare -f run_jobs); run_jobs" 2>/dev/null
  grep oom_kill /proc/vmstat
  bin/krglab exec n1 -- krgadm log | grep 'disk of'
done
