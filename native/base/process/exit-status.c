/* Reads the wait status of a process that is not a child of the caller; see exit-status.h. */
#include "base/process/exit-status.h"

#include "base/process/proc.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>

enum { PIDFD_WANT_EXIT = 1 << 3 };

/* The pidfd provides the exit status only after the parent has reaped the process. */
static bool exit_status_from_pidfd(int pidfd, int *status) {
    struct exit_info info = {.mask = PIDFD_WANT_EXIT};
    if (ioctl(pidfd, GET_EXIT_INFO, &info) != 0 || (info.mask & PIDFD_WANT_EXIT) == 0) return false;
    *status = info.exit_code;
    return true;
}

/* Until the process is reaped, the last field of /proc/PID/stat holds the exit status. */
static bool exit_status_from_zombie(pid_t pid, int *status) {
    char text[1024];
    const char *fields = read_stat(pid, text, sizeof text);
    if (fields == NULL || (*fields != 'Z' && *fields != 'X')) return false;
    *status = atoi(strrchr(fields, ' ') + 1);
    return true;
}

bool read_exit_status(pid_t pid, int pidfd, int *status) {
    const bool is_zombie = exit_status_from_zombie(pid, status);
    /* The pidfd takes precedence, because the PID of a reaped process may belong to another zombie. */
    return exit_status_from_pidfd(pidfd, status) || is_zombie;
}

bool kernel_keeps_exit_status(void) {
    struct utsname system;
    int major, minor;
    return uname(&system) == 0 && sscanf(system.release, "%d.%d", &major, &minor) == 2 &&
           (major > 6 || (major == 6 && minor >= 15));
}
