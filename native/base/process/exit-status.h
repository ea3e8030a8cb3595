/* Reads the wait status of a process that has exited and is not a child of the caller. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/types.h>

/* The result of the PIDFD_GET_INFO ioctl, from linux/pidfd.h of Linux 6.15. */
struct exit_info {
    uint64_t mask, cgroup;
    uint32_t ids[11];
    int32_t exit_code;
};
#define GET_EXIT_INFO _IOWR(0xFF, 11, struct exit_info)

/*
 * Call once `pidfd`, which refers to `pid`, is readable. Returns false if the process has been reaped and the
 * kernel is older than Linux 6.15.
 */
bool read_exit_status(pid_t pid, int pidfd, int *status);

/* Returns whether read_exit_status() works for a process that has been reaped. */
bool kernel_keeps_exit_status(void);
