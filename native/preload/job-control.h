/* Hides the ptrace stops that SIGSTOP and SIGCONT cause from `criu dump`; see job-control.c. */
#pragma once

/* Call before each of CRIU's ptrace requests. */
void note_ptrace_request(long request, long tid);
