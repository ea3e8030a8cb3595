# Read-only checks of the prerequisites for migrating native processes: privileges, kernel and tools. Each
# missing_* function prints what this machine lacks, as a phrase that fits after "Missing: ", or prints
# nothing. The checks need only bash and coreutils, because they run before anything is installed.

oldest_kernel=6.1

# The capabilities that the agent, CRIU and krglab use, as NAME:BIT (see capabilities(7)).
needed_capabilities='SYS_ADMIN:21 NET_ADMIN:12 SYS_PTRACE:19 SYS_TIME:25 SYS_NICE:23 DAC_READ_SEARCH:2
  DAC_OVERRIDE:1 CHOWN:0 KILL:5 SETGID:6 SETUID:7 SETPCAP:8 SYS_CHROOT:18 MKNOD:27'

# can_checkpoint: succeeds if the kernel has CONFIG_CHECKPOINT_RESTORE, which provides the sysctl ns_last_pid.
can_checkpoint() { [ -e /proc/sys/kernel/ns_last_pid ]; }

# cgroup2_mount: prints where cgroup v2 is mounted, or nothing.
cgroup2_mount() {
  local point rest
  while read -r _ _ _ _ point rest; do
    if [[ $rest == *' - cgroup2 '* ]]; then printf '%s\n' "$point"; return; fi
  done </proc/self/mountinfo
}

# distribution_name: prints the distribution's name.
distribution_name() { (. /etc/os-release 2>/dev/null; printf '%s' "${PRETTY_NAME-Linux}"); }

# uses_apt: succeeds on Debian and its derivatives, where setup can install packages.
uses_apt() {
  command -v apt-get >/dev/null && (. /etc/os-release 2>/dev/null && [[ " ${ID-} ${ID_LIKE-} " == *' debian '* ]])
}

# can_open DEVICE: succeeds if DEVICE can be opened. A container may have the device file and still deny
# access.
can_open() { [ -c "$1" ] && (: <>"$1") 2>/dev/null; }

# lacking_capabilities: prints the needed capabilities that this process does not have, separated by commas.
lacking_capabilities() {
  local key effective each lacking=''
  while read -r key effective && [ "$key" != CapEff: ]; do :; done </proc/self/status
  for each in $needed_capabilities; do
    (((16#${effective:-0} >> ${each#*:}) & 1)) || lacking+=", CAP_${each%:*}"
  done
  printf '%s' "${lacking#, }"
}

# in_user_namespace: succeeds if this process's root is not the machine's root, as in a rootless container.
in_user_namespace() {
  local count
  [ -e /proc/self/uid_map ] && read -r _ _ count </proc/self/uid_map && [ "$count" != 4294967295 ]
}

# can_unshare: succeeds if the namespaces of a lab node can be created. A seccomp filter or a security module
# can deny namespaces to a process that has every capability. missing_tools reports an absent unshare(1).
can_unshare() {
  ! command -v unshare >/dev/null \
    || unshare --mount --pid --net --uts --ipc --cgroup --time --fork --mount-proc true 2>/dev/null
}

missing_privilege() {
  local lacking groups
  lacking=$(lacking_capabilities) groups=$(cgroup2_mount)
  if [ "$EUID" != 0 ]; then echo "root privileges (running as uid $EUID)"
  elif in_user_namespace; then echo 'root privileges outside this user namespace'
  elif [ -n "$lacking" ]; then echo "capabilities $lacking (a container needs --privileged)"
  elif ! can_unshare; then echo 'permission to create mount, PID, network and time namespaces'
  elif [ -z "$groups" ]; then echo 'a mounted cgroup v2 file system'
  elif [ ! -w "$groups" ]; then echo "write access to cgroup v2 at $groups"
  elif [ ! -w /proc/sys/kernel/hostname ]; then echo 'write access to /proc/sys'
  elif ! can_open /dev/fuse; then echo 'access to /dev/fuse'
  fi
}

missing_kernel_feature() {
  local release
  release=$(uname -r)
  if [ "$(uname -m)" != x86_64 ]; then echo "an x86-64 processor (this machine is $(uname -m))"
  elif ! printf '%s\n' "$oldest_kernel" "$release" | sort -C -V; then
    echo "Linux $oldest_kernel or later (this kernel is $release)"
  elif ! can_checkpoint; then echo 'a kernel with CONFIG_CHECKPOINT_RESTORE'
  fi
}

# missing_on_machine: prints the first missing prerequisite that no installation can provide.
missing_on_machine() {
  local missing
  missing=$(missing_kernel_feature)
  printf '%s' "${missing:-$(missing_privilege)}"
}

# missing_tools: prints the programs and libraries that are needed to build native/ and to run a node,
# and are not installed.
missing_tools() {
  local each lacking=''
  for each in gcc make protoc-c ar ip ps mount umount flock chrt unshare nsenter; do
    command -v "$each" >/dev/null || lacking+=", $each"
  done
  for each in libc.a libpam.so libprotobuf-c.a libseccomp.a libssl.so libzstd.so; do
    [[ $(gcc -print-file-name="$each" 2>/dev/null) == /* ]] || lacking+=", $each"
  done
  printf '%s' "${lacking#, }"
}

# require_node: exits unless Linux, Node.js 26 and npm are present. Without them, no part of krg runs.
require_node() {
  [ "$(uname -s)" = Linux ] || fail "krg runs on Linux only, and this machine runs $(uname -s)."
  command -v node >/dev/null || fail 'Node.js is not installed: install Node.js 26 or newer, with npm.'
  [ "$(node -p 'parseInt(process.versions.node)')" -ge 26 ] \
    || fail "krg needs Node.js 26 or newer, and this machine has $(node -v): install a newer Node.js."
  command -v npm >/dev/null || fail 'npm is not installed: install the npm version that matches your Node.js.'
}
