/* Helpers for long-running programs: daemonizing and raising the descriptor limit. */
#pragma once
#include <stddef.h>
#include <sys/types.h>

/*
 * Forks and exits in the parent, so that the daemon is reparented to the init of its PID namespace and the
 * caller's parent does not wait for the daemon. The daemon gets a new session and /dev/null as standard
 * streams. All other descriptors except `kept_fd` are closed.
 */
void daemonize(int kept_fd);

/* Like daemonize(), but gives the daemon `preferred_pid` if that PID is free. 0 means any PID. */
void daemonize_with_pid(int kept_fd, pid_t preferred_pid);

/* Like fork(2), but gives the child `preferred_pid` if that PID is free. 0 means any PID. */
pid_t fork_with_pid(pid_t preferred_pid);

/* Performs the steps of daemonize() that follow the fork, and keeps `count` descriptors. */
void detach_daemon(int *kept, size_t count);

/* Raises the soft limit on open descriptors to the hard limit. */
void raise_descriptor_limit(void);

/* Closes `first` and every higher descriptor that is not in `kept`. Sorts `kept` in place. */
void close_all_except(int first, int *kept, size_t count);

/*
 * Overwrites argv and the process name with `name`. A forked helper inherits the command line of its parent,
 * and must not be mistaken for the parent in ps.
 */
void set_process_title(char **arguments, const char *name);
