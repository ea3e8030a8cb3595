/* Restores the flags of inotify watches in krg-ctty.so. See inotify-flags.c. */
#pragma once
#include <asm/ioctl.h>

/* From linux/inotify.h, which conflicts with the C library's fcntl.h. */
#define INOTIFY_IOC_SETNEXTWD _IOW('I', 0, int)

/* Handles CRIU's INOTIFY_IOC_SETNEXTWD, which precedes each inotify_add_watch. Returns 0 or -errno. */
long set_next_watch(int fd, int number);
