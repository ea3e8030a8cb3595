#!/bin/bash
# Runs in the virtual machine of stock-kernel.test.ts. An ordinary user in a cgroup with `pids.max` and `memory.max`
# gets a program to another node in several ways. The program prints whether the kernel limits its forks there.
set -u
useradd -m anna || exit
cat >/usr/bin/try-forks <<'END'
#!/usr/bin/perl
my @children;
while (@children < 150 && defined(my $pid = fork)) { $pid ? push @children, $pid : sleep }
kill 'KILL', @children;
1 while wait > 0;
print @children < 150 ? "limited\n" : "unlimited\n";
END
chmod 755 /usr/bin/try-forks
cat >/usr/share/shell-task.mjs <<'END'
import { execSync } from 'node:child_process';
import { defineTask } from 'krg/task';
export default defineTask({ init: (line) => ({ line }), run: async ({ line }) => String(execSync(line)).trim() });
END
bin/krglab start --name limits --nodes 2 --balance off >/dev/null || exit
lab=/sys/fs/cgroup/krglab-limits

# enable_controllers CGROUP: as systemd does. The cgroup's processes move to a child first.
enable_controllers() {
  mkdir -p "$1/init.scope"
  until echo '+pids +memory' >"$1/cgroup.subtree_control"; do
    for pid in $(<"$1/cgroup.procs"); do echo "$pid" >"$1/init.scope/cgroup.procs"; done
  done 2>/dev/null
}

run_cases() {
  local task='--task /usr/share/shell-task.mjs'
  cd "$(mktemp -d)" || return
  echo "remote exec: $(krgrun --node n2 try-forks)"
  sh -c 'until [ -e go ]; do sleep 1; done; exec try-forks' >result &
  migrate $! n2 >/dev/null || kill $!
  touch go
  wait
  echo "migration: $(<result)"
  cd /
  echo "task: $(krgrun --node n2 $task try-forks)"
  echo "krgrun in a task: $(krgrun --node n2 $task 'krgrun --home try-forks')"
  echo "task of a task: $(krgrun --node n2 $task "krgrun --node n1 $task try-forks")"
  echo "task of a guest: $(krgrun --node n2 --files node krgrun --home $task try-forks)"
}

run_on_home() {
  local as_anna='setpriv --reuid=anna --regid=anna --init-groups' service=/sys/fs/cgroup/job.service
  mkdir $service || return
  until [ -e $service/pids.max ]; do sleep 0.2; done
  echo 120 >$service/pids.max && echo 1G >$service/memory.max || return
  (echo 0 >$service/cgroup.procs && $as_anna bash -c "$(declare -f run_cases); run_cases")
  echo "task without limits: $($as_anna krgrun --node n2 --task /usr/share/shell-task.mjs try-forks)"
}

# `krglab exec` joins the node's top-level cgroup, and so must precede the controllers.
bin/krglab exec --name limits n1 -- timeout 600 bash -c "$(declare -f); run_on_home" &
until [ -d $lab/n1/job.service ]; do kill -0 $! && sleep 0.2 || exit; done
for cgroup in /sys/fs/cgroup $lab $lab/n2 $lab/n1; do enable_controllers "$cgroup"; done
wait
for _ in $(seq 60); do [ -z "$(find $lab -name '@*')" ] || sleep 1; done
echo "leftover cgroups: $(find $lab -name '@*' | wc -l)"
