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
 * Returns whether a thread that the caller has stopped with ptrace has this filter and no other, apart from
 * its `skipped` oldest filters. Needs root.
 */
bool has_only_krgrun_filter(pid_t pid, long skipped);
