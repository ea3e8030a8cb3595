/*
 * krg-probe CGROUP MARKER: the process that the agent's CRIU self-test dumps and restores
 * (agent/platform/criu/self-test.ts). Must start as PID 1 of a new PID namespace.
 *
 * The program forks the probe, prints "PID START END", and exits at the end of its input. The namespace
 * therefore disappears with the agent, even if the probe is frozen. START and END are the hexadecimal bounds
 * of a memory range that the self-test hides from CRIU.
 *
 * The probe joins CGROUP and waits until the file MARKER exists. The self-test creates MARKER while the
 * original is frozen, so only the restored copy continues. The copy reports the state of its memory through
 * its exit status.
 */
#include "base/files/text-files.h"
#include "base/process/cgroup-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* The exit statuses must match PROBE_FAILURES in self-test.ts. */
enum { EXIT_MEMORY_LOST = 10, EXIT_RANGE_NOT_HIDDEN = 11 };
enum { RANGE_BYTES = 16384, PATTERN = 0x5a, POLL_INTERVAL_US = 5000 };

/* Leaves the low PIDs free for krg-restart and CRIU in the namespace of the restore. */
static const char LAST_PID[] = "999";

static bool is_filled_with(const volatile char *range, char value) {
    for (size_t at = 0; at < RANGE_BYTES; at++)
        if (range[at] != value) return false;
    return true;
}

/* `memory` holds two ranges: CRIU must restore the first range, and must not see the second range. */
_Noreturn static void run_probe(const char *cgroup, const char *marker, const char *memory) {
    int null_fd = open("/dev/null", O_RDWR);
    if (null_fd < 0 || setsid() < 0 || chdir("/") != 0) die(EXIT_REFUSED, "cannot detach: %m");
    if (join_cgroup(cgroup) != 0) die(EXIT_REFUSED, "cannot join %s: %m", cgroup);
    for (int fd = 0; fd <= STDERR_FILENO; fd++) dup2(null_fd, fd);
    /* Closes the pipe on which the parent waits, and any descriptor inherited by accident. */
    close_range(STDERR_FILENO + 1, ~0U, 0);
    while (access(marker, F_OK) != 0) usleep(POLL_INTERVAL_US);
    if (!is_filled_with(memory, PATTERN)) exit(EXIT_MEMORY_LOST);
    exit(is_filled_with(memory + RANGE_BYTES, 0) ? 0 : EXIT_RANGE_NOT_HIDDEN);
}

int main(int argc, char **argv) {
    int ready[2];
    char byte;
    program_name = "krg-probe";
    if (argc != 3 || getpid() != 1) die(EXIT_USAGE, "this program is internal to the agent's self-test");
    char *memory = mmap(NULL, 2 * RANGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED || pipe(ready) != 0) die(EXIT_REFUSED, "cannot prepare the probe: %m");
    memset(memory, PATTERN, 2 * RANGE_BYTES);
    if (write_text("/proc/sys/kernel/ns_last_pid", LAST_PID) != 0)
        die(EXIT_REFUSED, "cannot write ns_last_pid: %m");
    pid_t probe = fork();
    if (probe < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (probe == 0) run_probe(argv[1], argv[2], memory);
    close(ready[1]);
    while (read(ready[0], &byte, 1) > 0) continue;
    unsigned long hidden = (unsigned long)memory + RANGE_BYTES;
    dprintf(STDOUT_FILENO, "%d %lx %lx\n", probe, hidden, hidden + RANGE_BYTES);
    while (read(STDIN_FILENO, &byte, 1) > 0) continue;
    return 0;
}
