/* What programs do that go on for long. */
#pragma once
#include <sys/types.h>

/* The parent ends at once, so that the rest is a child of its namespace's init and nobody waits for it. */
void daemonize(int kept_fd);

/* The same under a PID of choice, if that is free; 0: under any. */
void daemonize_with_pid(int kept_fd, pid_t preferred_pid);

/* As many descriptors as this process may ask for. */
void raise_descriptor_limit(void);
