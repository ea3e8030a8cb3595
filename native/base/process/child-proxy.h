/*
 * Lets a process act as a transparent proxy for its child: the process forwards signals to the child, and
 * mirrors the child's job-control stops and exit status. Used by krg-parent and krg-restart.
 */
#pragma once
#include <sys/types.h>

/*
 * Blocks signals so that they stay pending for proxy_child(). SIGTSTP, SIGTTIN and SIGTTOU are left as they
 * are: unless already blocked, they stop the proxy just as they stop the child.
 */
void block_forwarded_signals(void);

/* Returns the first standard stream that is a terminal, or -1. */
int find_terminal_fd(void);

/* Makes `group`, which must be in this session, the terminal's foreground process group. */
void put_in_foreground(pid_t group);

/*
 * Moves the process group of `pid` to the terminal's foreground. Does nothing unless the caller is in the
 * foreground and `pid` is in another group of the same session.
 */
void give_terminal_to(pid_t pid);

/* Forwards signals to the child `pid` until the child terminates, and then terminates in the same way. */
_Noreturn void proxy_child(pid_t pid);

/*
 * Like proxy_child(), but also reaps all other children, and calls `on_exit_status` with the wait(2) status
 * of `pid` before terminating.
 */
_Noreturn void proxy_child_as_reaper(pid_t pid, void (*on_exit_status)(int));

/* Terminates this process with the exit code or signal in the wait(2) `status`. */
_Noreturn void exit_with_wait_status(int status);
