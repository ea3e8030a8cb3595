# Finds and kills the processes that a test run has left behind. Sourced by scripts/test. Every process of a
# run has KRG_TEST_RUN=$mark in its environment, even after leaving its session or losing its parent. No other
# process is ever signaled.

# survivors: prints the PIDs of the run's processes.
survivors() {
  grep -lsxzF -- "KRG_TEST_RUN=$mark" /proc/[0-9]*/environ | sed 's#^/proc/##; s#/.*##'
}

# wait_for_none TENTHS: waits until all processes of the run have exited. Fails after TENTHS tenths of a
# second.
wait_for_none() {
  local left
  for ((left = $1; left > 0; left--)); do
    [ -n "$(survivors)" ] || return 0
    sleep 0.1
  done
  return 1
}

# signal_survivors SIGNAL: sends SIGNAL to all processes of the run.
signal_survivors() {
  local pid
  for pid in $(survivors); do kill -s "$1" "$pid" 2>/dev/null; done
}

# end_survivors: sends SIGTERM first, so that a test cluster (lab) can clean up, and SIGKILL after 10 seconds.
end_survivors() {
  signal_survivors TERM
  wait_for_none 100 && return
  signal_survivors KILL
  wait_for_none 20
}

# describe_survivors: prints the PID and command line of each leftover process, for debugging.
describe_survivors() {
  local pid
  for pid in $(survivors); do
    printf '  process %s: %s\n' "$pid" "$(tr '\0' ' ' <"/proc/$pid/cmdline" 2>/dev/null | cut -c 1-120)"
  done
}
