#!/bin/bash
# Runs in the virtual machine of stock-kernel.test.ts. With kernel.yama.ptrace_scope 1, an ordinary user
# checkpoints and migrates a tree with threads, a stopped child and a zombie.
set -u
useradd -m anna && echo 1 >/proc/sys/kernel/yama/ptrace_scope || exit
cat >/home/anna/tree.py <<'END'
import os, signal, subprocess, sys, threading, time
child, zombie = subprocess.Popen(['sleep', '600']), subprocess.Popen(['true'])
child.send_signal(signal.SIGSTOP)
threading.Thread(target=time.sleep, args=[600], daemon=True).start()
print('ready', flush=True)
for line in sys.stdin:
    state = open(f'/proc/{child.pid}/stat').read().split()[2]
    print(f'{line.strip()}: {len(os.listdir("/proc/self/task"))} threads, child {state}', flush=True)
child.kill()
END
bin/krglab start --nodes 2 --balance off >/dev/null || exit

step() {
  "${@:2}" >/dev/null && echo "$1" >&"${job[1]}" && head -n 1 <&"${job[0]}"
}

dump_tree() {
  cd /home/anna || return
  coproc job { exec python3 tree.py 2>&1; }
  local pid=$job_PID input=${job[1]}
  read -r <&"${job[0]}"
  step 'checkpoint at home' checkpoint "$pid"
  step away migrate --mode copy "$pid" n2
  step 'remote checkpoint' checkpoint "$pid"
  step back migrate --mode copy "$pid" home
  (: <"/proc/$pid/mem") 2>/dev/null || echo 'other tracers are denied'
  exec {input}>&-
  wait "$pid"
  echo "status $?"
}

bin/krglab exec n1 -- timeout 120 setpriv --reuid=anna --regid=anna --init-groups \
  bash -c "$(declare -f step dump_tree); dump_tree"
