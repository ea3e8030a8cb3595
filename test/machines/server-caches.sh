#!/bin/bash
# Runs in the virtual machine of stock-kernel.test.ts. Fills the cgroup of the restricted file servers with cached
# directory entries, and prints whether the agent's module reclaims them on cgroup v2.
set -u
cgroup=/sys/fs/cgroup/krg-restricted
cached_mib() { awk '$1 == "slab_reclaimable" { print int($2 / 2 ^ 20) }' $cgroup/memory.stat; }
start_module() {
  node -e 'console.log(require("./dist/agent/migration/sandbox/server-caches").prepareServerCgroup({ warn() {} }));
    setTimeout(() => {}, Number(process.argv[1]))' "$1"
}

echo "without the controller: $(start_module 0)"
echo +memory >/sys/fs/cgroup/cgroup.subtree_control
echo "with the controller: $(start_module 0)"

(echo 0 >$cgroup/cgroup.procs && perl -e '-e sprintf("/%0240d", $_) for 1 .. 700_000')
[ "$(cached_mib)" -gt 256 ] && echo filled
start_module 20000 >/dev/null
[ "$(cached_mib)" -lt 16 ] && echo reclaimed
