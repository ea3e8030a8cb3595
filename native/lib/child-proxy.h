/* Being there for a program that runs as a child: its signals, stops and end. */
#pragma once
#include <sys/types.h>

/* From here on signals wait for stand_for, but those of job control, which stop this process as they stop
 * the program, unless they are blocked already. */
void block_forwarded_signals(void);

/* The descriptor of the terminal among the standard streams; -1: there is none. */
int find_terminal_fd(void);

/* Gives this terminal to a group of the session. */
void put_in_foreground(pid_t group);

/* A program with a process group of its own comes to the foreground of this terminal, if this process is
 * there. */
void give_terminal_to(pid_t pid);

/* Passes signals on until the child has ended, and ends as it did. */
_Noreturn void proxy_child(pid_t pid);

/* Ends as wait(2) says that the program did. */
_Noreturn void exit_with_wait_status(int status);
