/* Hides the ptrace stops that SIGSTOP and SIGCONT cause from CRIU; see job-control.c. */
#pragma once
#include <stdbool.h>

/*
 * Set this flag for the phases in which CRIU cannot handle such stops. In those phases, CRIU must run at most
 * one thread with PTRACE_SYSCALL. The flag is volatile, because CRIU also waits in a signal handler.
 */
extern volatile bool hides_job_control;

/* Call before each of CRIU's ptrace requests while `hides_job_control` is set. */
void note_ptrace_request(long request, long tid);

/*
 * Replaces the PTRACE_CONT with which CRIU consumes a pending SIGSTOP or SIGTSTP while it seizes a thread.
 * The kernel would dequeue a signal with a lower number first, such as SIGTERM, and CRIU would discard that
 * signal. Returns 0 or -errno, and leaves the thread's next stop for wait4(2) to report.
 */
long run_to_stop_signal(long tid);
