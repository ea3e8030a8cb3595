/*
 * Root's access to a user's process. At any moment, even while the process is frozen, the user can kill the
 * process and let another process take the PID, or have the process execute a setuid program. Root therefore
 * acquires the memory, the descriptor or the ptrace stop first, and verifies the process afterwards.
 *
 * agent/platform/linux/proc/process-ref.ts is the agent's counterpart.
 */
#pragma once
#include "control.pb-c.h"

#include <stdbool.h>
#include <sys/types.h>

/* The process that the agent means. For a `uid` of 0, only the start time is verified. */
struct process_ref {
    pid_t pid;
    long long start_ticks; /* as in /proc/PID/stat */
    uid_t uid;
};

/* Descriptors that stay bound to one process, whoever holds the PID later. */
struct process_handle {
    struct process_ref ref;
    int pidfd, directory; /* `directory` is /proc/PID */
};

/* Completes `ref` from the suffix "@START_TICKS/UID" of `argument`. Returns false without that suffix. */
bool parse_process_ref(pid_t pid, const char *argument, struct process_ref *ref);

/* Converts the form that control messages use. */
static inline struct process_ref to_process_ref(const ExpectedProcess *expected) {
    return (struct process_ref){
        .pid = expected->outer_pid, .start_ticks = expected->start_ticks, .uid = expected->uid};
}

/* Reads the start of a file in the process's /proc directory as a string. Returns false on failure. */
bool read_process_text(const struct process_handle *process, const char *name, char *text, size_t size);

/*
 * The following functions fail with errno and fail(). ESRCH means that the process has exited, and EPERM that
 * the process has gained privileges.
 */

/* Opens the process, and verifies the process as verify_process() does. */
bool open_process(struct process_handle *process, struct process_ref ref);

void close_process(struct process_handle *process);

/*
 * Verifies that the process still exists, has only the user's IDs and no capabilities but CRIU's, and is not
 * a privileged program that has dropped its privileges. Call after a ptrace stop, before changing the tracee.
 */
bool verify_process(const struct process_handle *process);

/*
 * Opens "mem", "maps" or "pagemap" of a process whose memory the user may read. The descriptor stays bound to
 * the current address space, and does not follow execve(2). Returns -1 on failure.
 */
int open_process_memory(const struct process_handle *process, const char *name, int flags);

/* Duplicates a descriptor of the process. Returns -1 on failure. */
int copy_process_descriptor(const struct process_handle *process, int number);
