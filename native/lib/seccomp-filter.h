/* Keeps from a program what nothing can checkpoint: io_uring, and Landlock, which would be gone after a move
 * without the program knowing. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/* Lets their system calls fail with ENOSYS, as on a kernel without them, for this process and all it will
 * start. True when such a filter was added; false when the calls fail like that already, or when the kernel
 * gives no filter to a process that has neither CAP_SYS_ADMIN nor no_new_privs. */
bool install_seccomp_filter(void);

/* Whether it is in force already, inherited. Any other filter would keep the process from being born
 * elsewhere. */
bool is_seccomp_filter_active(void);

/* Whether another process has this filter and no other. It is stopped for a moment, and traced until this one
 * ends. Needs root. */
bool process_has_seccomp_filter(pid_t pid);
