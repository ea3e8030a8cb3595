/*
 * Queries of krg-user-files for state inside another process: terminal settings, and timespec values in
 * memory. Descriptors are copied with pidfd_getfd(2), because reopening one through /proc may yield a
 * different object. The agent does not read the memory itself, because the memory may map a file whose file
 * system hangs.
 */
#include "base/process/process-handle.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"
#include "transport/streams/terminal-settings.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* The terminal flag EXTPROC. krg-shim sets the flag for its own use, so the reported settings omit it. */
static const uint32_t EXTPROC_FLAG = 0x10000;

/* Callers often copy a thousand descriptors of one process in a row. */
static struct process_handle cached = {.pidfd = -1, .directory = -1};

void forget_verified_process(void) {
    close_process(&cached);
}

int copy_expected_descriptor(const ExpectedDescriptor *expected) {
    const struct process_ref ref = to_process_ref(expected->process);
    bool is_cached = cached.pidfd >= 0 && cached.ref.pid == ref.pid &&
                     cached.ref.start_ticks == ref.start_ticks && cached.ref.uid == ref.uid;
    if (!is_cached) close_process(&cached);
    return is_cached || open_process(&cached, ref) ? copy_process_descriptor(&cached, expected->fd) : -1;
}

int copy_socket(const ExpectedDescriptor *expected) {
    int fd = copy_expected_descriptor(expected);
    if (fd < 0)
        die(EXIT_REFUSED, "cannot get the socket %d:%d: %m", expected->process->outer_pid, expected->fd);
    return fd;
}

void query_terminal(const ExpectedDescriptor *query) {
    struct kernel_termios settings;
    struct winsize size;
    int fd = copy_expected_descriptor(query);
    if (fd >= 0 && get_termios(fd, &settings) && ioctl(fd, TIOCGWINSZ, &size) == 0) {
        settings.local &= ~EXTPROC_FLAG;
        WindowSize *window = CONTROL(window_size, .rows = size.ws_row, .columns = size.ws_col,
                                     .x_pixels = size.ws_xpixel, .y_pixels = size.ws_ypixel);
        print_result(
            CONTROL(terminal_settings, .size = window, .termios = control_bytes(&settings, sizeof settings)));
    }
    if (fd >= 0) close(fd);
}

static int open_expected_memory(const ExpectedProcess *expected) {
    struct process_handle process;
    if (!open_expected_process(&process, expected)) return -1;
    int memory = open_process_memory(&process, "mem", O_RDONLY);
    close_process(&process);
    return memory;
}

void query_timespecs(const MemoryAddresses *query) {
    int memory = -1;
    for (size_t i = 0; i < query->n_addresses; i++) {
        struct timespec time = {0};
        const ExpectedProcess *process = query->addresses[i]->process;
        /* The threads of a process are adjacent, and share one verification. */
        if (i == 0 || process->outer_pid != query->addresses[i - 1]->process->outer_pid) {
            if (memory >= 0) close(memory);
            memory = open_expected_memory(process);
        }
        bool is_read = memory >= 0 && pread(memory, &time, sizeof time,
                                            (off_t)query->addresses[i]->address) == (ssize_t)sizeof time;
        print_result(CONTROL(timespec, .has_ms = is_read,
                             .ms = (double)time.tv_sec * 1e3 + (double)time.tv_nsec / 1e6));
    }
    if (memory >= 0) close(memory);
}
