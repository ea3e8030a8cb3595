# Finds and kills the processes that a test run has left behind. Sourced by scripts/test. Every process of a
# run carries the run's marker, even after leaving its session or losing its parent. No other process is ever
# signaled.
#
# The marker is inherited in two ways. KRG_TEST_RUN in the environment survives a login, which may reset the
# resource limits. The soft limit on file locks survives an empty or overwritten environment, and has no other
# effect, because Linux has not enforced RLIMIT_LOCKS since version 2.4.25 (getrlimit(2)).
mark=$$$(printf '%08d' $((EPOCHSECONDS % 100000000)))

# exec_marked COMMAND...: replaces the calling subshell with COMMAND, as a process of the run.
exec_marked() {
  ulimit -S -x "$mark"
  KRG_TEST_RUN=$mark exec "$@"
}

# survivors: prints the PIDs of the run's processes. A zombie has no environment, but still has its limits.
survivors() {
  local file
  for file in $(grep -lsxzF -- "KRG_TEST_RUN=$mark" /proc/[0-9]*/environ
    grep -ls "^Max file locks  *$mark " /proc/[0-9]*/limits); do
    ! grep -qs '^State:.[^ZX]' "${file%/*}/status" || echo "${file//[^0-9]/}"
  done | sort -nu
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
