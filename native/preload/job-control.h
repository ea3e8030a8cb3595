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
