# Progress output for the setup and build scripts: one line per step on stdout. The tools' own output goes to
# a file, which is shown only on failure. The caller must set $work to a scratch directory and remove that
# directory afterward.

# These scripts run as root, and all of them source this file. Without the flag, a SIGUSR1 from a confined
# service would open a debugger in any Node.js process below the script (proto/inspector-signal.ts).
export NODE_OPTIONS="${NODE_OPTIONS-} --inspect-port=[ff00::]:0"
. "$(dirname "${BASH_SOURCE[0]}")/compile-cache.sh"

# ok NAME TEXT: reports that the step NAME is already complete.
ok() { printf '%-10s ok: %s\n' "$1" "$2"; }

# note NAME TEXT: reports a limitation that is not an error.
note() { printf '%-10s %s\n' "$1" "$2"; }

# fail MESSAGE: prints MESSAGE, which should say what failed and what to do, and exits with status 1.
fail() { printf '%s\n' "$1" >&2; exit 1; }

# begin NAME TEXT and finish TEXT: print the start and the end of the line for a slow step.
begin() { printf '%-10s %s ... ' "$1" "$2"; }
finish() { printf '%s\n' "$1"; }

# writing PATH [BYTES]: announces that the current step is writing the file or directory PATH, up to about
# BYTES. `krgadm image` then shows the size of PATH on its progress line (cli/standalone/krgadm/run-script.ts).
writing() { [ -z "${KRG_PROGRESS_FD-}" ] || printf '%s %s\n' "${2:-0}" "$1" >&"$KRG_PROGRESS_FD"; }

# quietly MESSAGE COMMAND...: runs COMMAND with its output hidden. If COMMAND fails, prints the first and last
# 20 lines of the output, and exits with MESSAGE.
quietly() {
  local sentence=$1
  shift
  # Close descriptor 9, the build lock (lock.sh), so that a leftover background process cannot hold the lock.
  "$@" >"$work/output" 2>&1 </dev/null 9>&- && return 0
  printf 'failed\n'
  awk '{ line[NR] = $0 } END { for (i = 1; i <= NR; i++) if (i <= 20 || i > NR - 20) print line[i] }' "$work/output" >&2
  fail "$sentence"
}
