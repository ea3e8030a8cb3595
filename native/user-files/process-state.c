/*
 * Queries of krg-user-files for state inside another process: terminal settings, and timespec values in
 * memory. Descriptors are copied with pidfd_getfd(2), because reopening one through /proc may yield a
 * different object. The agent does not read the memory itself, because the memory may map a file whose file
 * system hangs.
 */
#include "lib/linux-calls.h"
#include "streams/terminal-settings.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

/* The terminal flag EXTPROC. krg-shim sets the flag for its own use, so the reported settings omit it. */
static const uint32_t EXTPROC_FLAG = 0x10000;

/*
 * Caches the pidfd, because callers often copy a thousand descriptors of one process in a row. On ESRCH the
 * pidfd is reopened, because another process may have the PID by now.
 */
int copy_descriptor(long pid, long number) {
    static long cached_pid;
    static int pidfd = -1;
    int fd = pid == cached_pid ? pidfd_getfd(pidfd, (int)number) : -1;
    if (fd >= 0 || (pid == cached_pid && errno != ESRCH)) return fd;
    if (pidfd >= 0) close(pidfd);
    pidfd = pidfd_open((pid_t)pid);
    cached_pid = pid;
    return pidfd < 0 ? -1 : pidfd_getfd(pidfd, (int)number);
}

/*
 * For each argument "PID FD", replies with "ROWS:COLS:XPIXEL:YPIXEL:SETTINGS", the format of `tty=` in the
 * START frame (native/streams). The reply is empty if the descriptor is not a terminal.
 */
void query_terminals(void) {
    for (const char *arg; (arg = next_arg()) != NULL; putchar('\0')) {
        struct kernel_termios settings;
        struct winsize size;
        long pid, number;
        int fd = sscanf(arg, "%ld %ld", &pid, &number) == 2 ? copy_descriptor(pid, number) : -1;
        if (fd >= 0 && get_termios(fd, &settings) && ioctl(fd, TIOCGWINSZ, &size) == 0) {
            settings.local &= ~EXTPROC_FLAG;
            printf("%u:%u:%u:%u:", size.ws_row, size.ws_col, size.ws_xpixel, size.ws_ypixel);
            for (size_t i = 0; i < sizeof settings; i++) printf("%02x", ((unsigned char *)&settings)[i]);
        }
        if (fd >= 0) close(fd);
    }
}

/*
 * For each argument "PID ADDRESS", replies with the struct timespec at that address in milliseconds. The
 * reply is empty if the address is unreadable.
 */
void query_timespecs(void) {
    for (const char *arg; (arg = next_arg()) != NULL; putchar('\0')) {
        struct timespec time;
        char path[64];
        long pid;
        unsigned long address;
        if (sscanf(arg, "%ld %lu", &pid, &address) != 2) continue;
        snprintf(path, sizeof path, "/proc/%ld/mem", pid);
        int memory = open(path, O_RDONLY | O_CLOEXEC);
        if (memory >= 0 && pread(memory, &time, sizeof time, (off_t)address) == (ssize_t)sizeof time)
            printf("%.6f", (double)time.tv_sec * 1e3 + (double)time.tv_nsec / 1e6);
        if (memory >= 0) close(memory);
    }
}
