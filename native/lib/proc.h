/* What /proc says of a process. A thread's number does as well where the kernel tells threads apart. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* Reads /proc/PID/`file` as read_text() does. */
long read_proc(pid_t pid, const char *file, char *text, size_t size);

/* The fields of its stat from the state on ("S 1 ..."), behind the name, which can hold anything. NULL: it
 * is gone. */
const char *read_stat(pid_t pid, char *text, size_t size);

/* Whether a signal waits for the whole process. */
bool is_signal_pending(pid_t pid, int signal_number);

/* The flags with which it has a descriptor open, as open(2) takes them; 0: it has not. */
int descriptor_flags(pid_t pid, int fd);
