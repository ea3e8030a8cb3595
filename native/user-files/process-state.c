/* What only the process itself has: the settings of its terminals, times in its memory. Its descriptors are
 * copied, since one that is opened anew by way of /proc may be something else by now; its memory may be a
 * file that never answers. */
#include "lib/linux-calls.h"
#include "streams/terminal-settings.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

static const uint32_t EXTPROC_FLAG = 0x10000; /* the shim's, never part of what a program chose */

/* Who asks for one often asks for the next thousand of the same process. Another may have its number by now.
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

/* "PID FD" each: "ROWS:COLS:XPIXEL:YPIXEL:SETTINGS" as START's tty= has it, nothing of what is no terminal.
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

/* "PID ADDRESS" each: the milliseconds of the struct timespec there, nothing where there is none. */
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
