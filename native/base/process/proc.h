/*
 * Reads information about a process from /proc/PID. A thread ID works in place of a PID for the files that
 * the kernel provides per thread.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* Reads /proc/PID/`file` as read_text() does. */
long read_proc(pid_t pid, const char *file, char *text, size_t size);

/*
 * Reads /proc/PID/stat into `text` and returns a pointer to the state field ("S 1 ..."). The command name
 * before that field is skipped, because the name can contain any character. Returns NULL if the process no
 * longer exists.
 */
const char *read_stat(pid_t pid, char *text, size_t size);

/* Returns the start time in clock ticks, or -1 if the process no longer exists. */
long long read_start_ticks(pid_t pid);

/* Returns the code address of the file that the process executed, or -1 if the process no longer exists. */
long long read_code_address(pid_t pid);

/*
 * Returns whether the process has this start time, in clock ticks as in /proc/PID/stat, and so is not a later
 * holder of the PID.
 */
bool has_start_ticks(pid_t pid, long long ticks);

/*
 * Returns whether the signal is pending for the process as a whole (ShdPnd), as opposed to a single thread.
 */
bool is_signal_pending(pid_t pid, int signal_number);

/* Returns the open(2) flags of the process's descriptor `fd`, or 0 if the descriptor is not open. */
int descriptor_flags(pid_t pid, int fd);

/* Like readlinkat(2), but ends `path` with a null byte. Returns the length of `path`, or -1 with errno. */
ssize_t read_proc_link(int directory, const char *name, char *path, size_t size);
