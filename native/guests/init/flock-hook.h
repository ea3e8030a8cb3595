/*
 * Reports flock(2) on a directory to homefs, the FUSE file system that gives guests their home node's files.
 *
 * FUSE passes no directory locks to the file server. The remote node's kernel would grant such a lock by
 * itself, and the lock would exclude nobody on other nodes. A BPF program on the security hook `file_lock`
 * therefore reads the extended attribute DIRECTORY_LOCK_ATTRIBUTE before each lock on a FUSE directory.
 * homefs holds that request while the process tree returns home (sandbox/homefs/remote/held-calls.h).
 * flock-worker.h is the fallback for kernels without the hook.
 */
#pragma once
#include <stdbool.h>

/*
 * Attaches the program until the caller exits. The program acts only on processes in the caller's PID
 * namespace. Returns false unless the kernel is Linux 6.8 or later, with BTF and the security module "bpf".
 */
bool attach_flock_hook(void);
