/*
 * A seccomp filter that blocks two features that cannot be checkpointed: io_uring and Landlock. Landlock
 * restrictions would silently disappear in a migration.
 */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/*
 * Makes the io_uring and Landlock system calls fail with ENOSYS, as on a kernel without them, for this
 * process and its descendants. Returns true if a filter was added. Returns false if the calls already fail
 * with ENOSYS, or if the kernel refuses because the process has neither CAP_SYS_ADMIN nor no_new_privs.
 */
bool install_seccomp_filter(void);

/*
 * Returns whether this process has inherited the filter. The check does not identify the filter exactly,
 * which is safe because any other filter prevents a remote launch anyway.
 */
bool is_seccomp_filter_active(void);

/*
 * Returns whether process `pid` has this filter and no other. The process is stopped with ptrace and stays
 * traced until the caller exits, so the caller should exit promptly. Requires root.
 */
bool process_has_seccomp_filter(pid_t pid);
