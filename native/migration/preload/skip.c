/*
 * krg-skip.so is preloaded into `criu dump`. Its main job is to hide address ranges from CRIU's page scans,
 * so that memory that krg-pages or krg-precopy transfers stays out of the images. The file named by KRG_SKIP
 * lists those ranges.
 *
 * This file also lets an unprivileged CRIU read resource limits and seccomp filters, and keeps CRIU from
 * stopping a process that has received SIGCONT during the dump, and from controlling a program that the
 * process executes during the dump. See docs/design/criu-workarounds.md.
 *
 * The library links no C library, because it is also loaded into the shell and the ld.so that start CRIU.
 * errno comes from the C library of the program that loads this library (no-libc.h).
 */
#include "migration/preload/skip.h"

#include "base/system/no-libc.h"
#include "migration/memory/page-flags.h"
#include "migration/preload/hidden-state.h"
#include "migration/preload/job-control.h"
#include "migration/preload/terminal-queues.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <linux/sockios.h>
#include <linux/un.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/types.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED int ioctl(int fd, unsigned long request, ...);
EXPORTED ssize_t pread(int fd, void *buffer, size_t size, off_t offset);
EXPORTED ssize_t pread64(int fd, void *buffer, size_t size, off_t offset);
EXPORTED ssize_t read(int fd, void *buffer, size_t size);
EXPORTED ssize_t write(int fd, const void *bytes, size_t size);

/*
 * Returns true for a scan for present or swapped pages. A scan for guard pages alone is passed through
 * unchanged.
 */
static bool scans_for_contents(const struct krg_page_scan *scan) {
    return ((scan->category_anyof_mask | scan->category_mask) & (KRG_PAGE_PRESENT | KRG_PAGE_SWAPPED)) != 0;
}

/*
 * Runs PAGEMAP_SCAN without reporting hidden pages. The kernel may end a scan early, and CRIU then continues
 * at `walk_end`. Each call can therefore stop at the next boundary of a hidden range.
 */
static long scan_outside(int fd, struct krg_page_scan *scan) {
    uint64_t requested_end = scan->end;
    uint64_t hidden_until = skip_end_of_range_at(scan->start);
    if (hidden_until != 0) {
        scan->walk_end = hidden_until < requested_end ? hidden_until : requested_end;
        return 0;
    }
    scan->end = skip_next_range(scan->start, requested_end);
    long result = preload_syscall(SYS_ioctl, fd, (long)KRG_PAGEMAP_SCAN, (long)scan, 0);
    scan->end = requested_end;
    return result;
}

int ioctl(int fd, unsigned long request, ...) {
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (request == KRG_PAGEMAP_SCAN && scans_for_contents(argument) && skip_load_for(fd))
        return (int)preload_set_errno(scan_outside(fd, argument));
    long result = preload_syscall(SYS_ioctl, fd, (long)request, (long)argument, 0);
    if (result == -EPERM && request == SIOCUNIXFILE) result = open_socket_file(fd);
    return (int)preload_set_errno(result);
}

/*
 * Before Linux 6.7, CRIU reads /proc/PID/pagemap, which has eight bytes per page. Marks the hidden pages as
 * absent in those entries.
 */
static void hide_entries(uint64_t *entries, size_t count, uint64_t first_page) {
    for (size_t i = 0; i < count; i++)
        if (skip_end_of_range_at((first_page + i) * KRG_PAGE_BYTES) != 0)
            entries[i] &= ~(KRG_ENTRY_PRESENT | KRG_ENTRY_SWAPPED);
}

ssize_t pread(int fd, void *buffer, size_t size, off_t offset) {
    ssize_t count = preload_set_errno(preload_syscall(SYS_pread64, fd, (long)buffer, (long)size, offset));
    if (count > 0 && offset % 8 == 0 && skip_load_for(fd))
        hide_entries(buffer, (size_t)count / 8, (uint64_t)offset / 8);
    return count;
}

ssize_t pread64(int fd, void *buffer, size_t size, off_t offset) {
    return pread(fd, buffer, size, offset);
}

ssize_t read(int fd, void *buffer, size_t size) {
    return preload_set_errno(read_verbatim(fd, buffer, size));
}

ssize_t write(int fd, const void *bytes, size_t size) {
    return preload_set_errno(write_verbatim(fd, bytes, size));
}

/*
 * Resource limits. CRIU reads a process's limits with prlimit(2), which needs CAP_SYS_RESOURCE for another
 * user's process, and root in a container often lacks that capability. On EPERM, this wrapper reads the
 * values from /proc/PID/limits instead. The wrapper also opens the files of inotify watches.
 */

__attribute__((visibility("default"))) long syscall(long number, ...);

/*
 * Layout of /proc/PID/limits: a header line, then one line per resource in numeric order, in the format
 * "%-25s %-20s %-20s %-10s\n" (proc_pid_limits in the kernel's fs/proc/base.c).
 */
enum { SOFT_COLUMN = 26, HARD_COLUMN = 47, TEXT_BYTES = 4096, RESOURCES = 16 };

struct limits {
    uint64_t soft, hard;
};

static int hex_digit(char c) {
    if (c >= '0' && c <= '9') return c - '0';
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/*
 * Opens a file in /proc/PID. `name` includes the leading slash, as in "/limits". Returns a descriptor or
 * -errno.
 */
static long open_proc(long pid, const char *name) {
    char path[PRELOAD_PATH_BYTES];
    preload_numbered_path(path, "/proc/", (int)pid, name);
    return preload_syscall(SYS_open, (long)path, O_RDONLY | O_CLOEXEC, 0, 0);
}

static size_t read_proc(long pid, const char *name, char *text) {
    long fd = open_proc(pid, name), count = 0;
    size_t size = 0;
    if (fd < 0) return 0;
    while (size < TEXT_BYTES &&
           (count = preload_syscall(SYS_read, fd, (long)(text + size), (long)(TEXT_BYTES - size), 0)) > 0)
        size += (size_t)count;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return count < 0 ? 0 : size;
}

/* Parses a number or "unlimited". */
static bool read_limit(const char *at, uint64_t *limit) {
    *limit = UINT64_MAX;
    if (*at == 'u') return true;
    if (*at < '0' || *at > '9') return false;
    for (*limit = 0; *at >= '0' && *at <= '9'; at++) *limit = *limit * 10 + (uint64_t)(*at - '0');
    return true;
}

static long read_proc_limits(long pid, long resource, struct limits *limits) {
    char text[TEXT_BYTES];
    size_t size = read_proc(pid, "/limits", text), at = 0;
    if (resource < 0 || resource >= RESOURCES) return -EPERM;
    for (long line = 0; line <= resource; at++) {
        if (at >= size) return -EPERM;
        line += text[at] == '\n';
    }
    bool ok = at + HARD_COLUMN < size && read_limit(text + at + SOFT_COLUMN, &limits->soft) &&
              read_limit(text + at + HARD_COLUMN, &limits->hard);
    return ok ? 0 : -EPERM;
}

long syscall(long number, ...) {
    long a[6];
    va_list arguments;
    va_start(arguments, number);
    for (int i = 0; i < 6; i++) a[i] = va_arg(arguments, long);
    va_end(arguments);
    /* The kernel may know a stale name of a file on homefs, so ask the file server first, even as root. */
    long result = number == SYS_open_by_handle_at ? open_homefs_handle((int)a[0], (const void *)a[1]) : -1;
    if (result < 0) result = preload_syscall6(number, a);
    /* EBADF is the error for a mount that CRIU could open only with O_PATH. */
    if ((result == -EPERM || result == -EBADF) && number == SYS_open_by_handle_at)
        result = open_listed_handle((int)a[0], (const void *)a[1]);
    if (result == -EPERM && number == SYS_prlimit64 && a[2] == 0)
        result = read_proc_limits(a[0], a[1], (struct limits *)a[3]);
    return preload_set_errno(result);
}

/*
 * Seccomp filters. Only root may read or suspend a process's filter, so this wrapper shows an unprivileged
 * CRIU a filter that allows everything. That is safe because the only filter that a migratable process can
 * have is krgrun's: CRIU also works under that filter, and root installs the filter again for the restored
 * process (migration/criu/user-credentials.c).
 */

EXPORTED long ptrace(long request, ...);

/* Constants from linux/ptrace.h, which conflicts with sys/types.h here. */
enum {
    LAST_PEEK = 3, /* requests 1 to 3 (PTRACE_PEEK*) return the word that they read */
    CONTINUE = 7,
    ATTACH = 16,
    DETACH = 17,
    SET_OPTIONS = 0x4200,
    GET_SIGNAL_INFO = 0x4202,
    SEIZE = 0x4206,
    INTERRUPT = 0x4207,
    SET_SIGNAL_MASK = 0x420b,
    GET_FILTER = 0x420c,
    GET_FILTER_FLAGS = 0x420d,
    TRACE_EXEC = 1 << 4,
    SUSPEND_SECCOMP = 1 << 21,
    EVENT_STOP = 128,
    EXEC_STOP = SIGTRAP | 4 << 8
};

/*
 * Whether a request must fail, because the thread is not stopped or has executed another program. The user
 * can replace CRIU's parasite code; see control_thread() in migration/tracing/traced-process.h.
 */
static bool is_out_of_reach(long request, long tid) {
    siginfo_t stop;
    if (request == 0 || request == ATTACH || request == DETACH || request == SEIZE || request == INTERRUPT)
        return false;
    long result = preload_syscall(SYS_ptrace, GET_SIGNAL_INFO, tid, 0, (long)&stop);
    return result == -ESRCH || (result == 0 && stop.si_code == EXEC_STOP);
}

static long fake_allow_filter(long index, struct sock_filter *found) {
    if (index > 0) return -ENOENT;
    if (found != NULL) *found = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    return 1;
}

/* CRIU rejects a process that its terminal has stopped, although that state equals the state after SIGSTOP.
 */
static void disguise_terminal_stop(siginfo_t *stop) {
    if (stop->si_code >> 8 == EVENT_STOP && (stop->si_signo == SIGTTIN || stop->si_signo == SIGTTOU))
        stop->si_signo = SIGSTOP;
}

static bool was_seize_denied; /* by the latest request */

long ptrace(long request, ...) {
    long a[3], peeked = 0;
    va_list arguments;
    va_start(arguments, request);
    for (int i = 0; i < 3; i++) a[i] = va_arg(arguments, long);
    va_end(arguments);
    if (is_out_of_reach(request, a[0])) return preload_set_errno(-ESRCH);
    /* During the seize, the user chooses the thread's code, which could imitate a call of CRIU's. */
    if (request == CONTINUE && hides_job_control && !query_hidden_state(a[0])) return preload_set_errno(-EIO);
    /* CRIU handles every stop while it seizes the tree. Then it blocks the signals, and runs the parasite. */
    if (request == SEIZE || request == SET_SIGNAL_MASK) hides_job_control = request == SET_SIGNAL_MASK;
    note_ptrace_request(request, a[0]);
    if (request == CONTINUE && !hides_job_control && a[2] == 0)
        return preload_set_errno(run_to_stop_signal(a[0]));
    if (request == SEIZE || request == SET_OPTIONS) a[2] |= TRACE_EXEC;
    bool peeks = request >= 1 && request <= LAST_PEEK;
    long result = preload_syscall(SYS_ptrace, request, a[0], a[1], peeks ? (long)&peeked : a[2]);
    was_seize_denied = request == SEIZE && result == -EPERM;
    if (peeks && result >= 0) {
        errno = 0;
        return peeked;
    }
    if (result == 0 && request == GET_SIGNAL_INFO) disguise_terminal_stop((siginfo_t *)a[2]);
    if (result == -EPERM && request == SET_OPTIONS && (a[2] & SUSPEND_SECCOMP) != 0)
        result = preload_syscall(SYS_ptrace, request, a[0], a[1], a[2] & ~SUSPEND_SECCOMP);
    if (result == -EACCES && request == GET_FILTER)
        result = fake_allow_filter(a[1], (struct sock_filter *)a[2]);
    /* report EIO, like a kernel that lacks this request */
    if (result == -EACCES && request == GET_FILTER_FLAGS) result = -EIO;
    return preload_set_errno(result);
}

/*
 * CRIU attaches to every process in the freezer, including orphans that are not part of the tree. CRIU skips
 * a process that it may not trace only if /proc/PID/exe is missing. A skipped process of the tree fails the
 * dump later.
 */
EXPORTED int stat64(const char *path, struct stat64 *status) {
    const long result = preload_syscall(SYS_stat, (long)path, (long)status, 0, 0);
    const bool is_skipped = result == -EACCES && was_seize_denied;
    was_seize_denied = false;
    return (int)preload_set_errno(is_skipped ? -ENOENT : result);
}

/*
 * After the dump, CRIU stops a process again if the process was stopped when the dump began. A SIGCONT that
 * arrived in between is still pending, because CRIU traces the process, and the kernel would discard that
 * SIGCONT on the new stop signal. This wrapper skips the stop in that case.
 */

EXPORTED int kill(pid_t pid, int signal_number);

/*
 * Checks the SIGCONT bit in the line "ShdPnd:\t0000000000020000" of /proc/PID/status. The last hex digit
 * holds signals 1 to 4.
 */
static bool has_pending_sigcont(pid_t pid) {
    static const char TITLE[] = "\nShdPnd:\t";
    enum { TITLE_BYTES = sizeof TITLE - 1, DIGITS = 16 };
    char text[TEXT_BYTES];
    size_t size = read_proc(pid, "/status", text);
    for (size_t at = 0; at + TITLE_BYTES + DIGITS <= size; at++) {
        size_t same = 0;
        while (same < TITLE_BYTES && text[at + same] == TITLE[same]) same++;
        if (same < TITLE_BYTES) continue;
        size_t digit = at + TITLE_BYTES + (DIGITS - 1 - (SIGCONT - 1) / 4);
        return (hex_digit(text[digit]) >> (SIGCONT - 1) % 4 & 1) != 0;
    }
    return false;
}

int kill(pid_t pid, int signal_number) {
    bool stops = signal_number == SIGSTOP || signal_number == SIGTSTP;
    if (stops && pid > 0 && has_pending_sigcont(pid)) return 0;
    return (int)preload_set_errno(preload_syscall(SYS_kill, pid, signal_number, 0, 0));
}

/*
 * Loading the hidden ranges. The environment variable KRG_SKIP names a file that lists the ranges to hide for
 * each process. All other memory stays visible to CRIU.
 */

static const char SKIP_VARIABLE[] = "KRG_SKIP=";
enum { MAX_RANGES = 1 << 16 };

struct range {
    uint64_t start, end;
};

static long current_pid; /* process to which `ranges` belongs; 0: none */
static struct range ranges[MAX_RANGES];
static size_t range_count;

/* Returns the PID if `fd` refers to "/proc/PID/pagemap" (or "/PID/pagemap"), or 0 for any other file. */
static long pagemap_pid(int fd) {
    char path[PRELOAD_PATH_BYTES], link[64];
    static const char SUFFIX[] = "/pagemap";
    long length = preload_syscall(SYS_readlink, (long)preload_fd_path(path, fd), (long)link, sizeof link, 0);
    long tail = (long)sizeof SUFFIX - 1;
    if (length <= tail || length == sizeof link) return 0;
    for (long i = 0; i < tail; i++)
        if (link[length - tail + i] != SUFFIX[i]) return 0;
    long pid = 0, scale = 1;
    for (long i = length - tail - 1; i >= 0 && link[i] >= '0' && link[i] <= '9'; i--, scale *= 10)
        pid += (link[i] - '0') * scale;
    return pid;
}

static uint64_t parse_number(const char **at, const char *end, unsigned base) {
    uint64_t value = 0;
    for (; *at < end && hex_digit(**at) >= 0 && hex_digit(**at) < (int)base; ++*at)
        value = value * base + (uint64_t)hex_digit(**at);
    return value;
}

/* Loads the ranges of `pid` from lines of the form "PID START-END", with hexadecimal addresses. */
static void parse_ranges(const char *at, const char *end, long pid) {
    while (at < end && range_count < MAX_RANGES) {
        long owner = (long)parse_number(&at, end, 10);
        if (at < end) at++;
        uint64_t start = parse_number(&at, end, 16);
        if (at < end) at++;
        uint64_t stop = parse_number(&at, end, 16);
        if (owner == pid && start < stop) ranges[range_count++] = (struct range){start, stop};
        while (at < end && *at++ != '\n') continue;
    }
}

static long map_file(int fd, size_t size) {
    return preload_syscall6(SYS_mmap, (const long[6]){0, (long)size, PROT_READ, MAP_PRIVATE, fd, 0});
}

static void load_ranges(const char *path, long pid) {
    int fd = (int)preload_syscall(SYS_open, (long)path, O_RDONLY | O_CLOEXEC, 0, 0);
    if (fd < 0) return;
    long size = preload_syscall(SYS_lseek, fd, 0, 2 /* SEEK_END */, 0);
    long text = size > 0 ? map_file(fd, (size_t)size) : -1;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    if (text < 0 && text > -4096) return;
    parse_ranges((const char *)text, (const char *)text + size, pid);
    preload_syscall(SYS_munmap, text, size, 0, 0);
}

bool skip_load_for(int fd) {
    long pid = pagemap_pid(fd);
    if (pid == 0) return false;
    if (pid != current_pid) {
        const char *path = preload_getenv(SKIP_VARIABLE);
        range_count = 0;
        current_pid = pid;
        if (path != NULL) load_ranges(path, pid);
    }
    return range_count > 0;
}

/* Returns the index of the first range that ends after `address`. */
static size_t first_range_after(uint64_t address) {
    size_t low = 0, high = range_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (ranges[middle].end <= address) low = middle + 1;
        else high = middle;
    }
    return low;
}

uint64_t skip_end_of_range_at(uint64_t address) {
    size_t at = first_range_after(address);
    return at < range_count && ranges[at].start <= address ? ranges[at].end : 0;
}

uint64_t skip_next_range(uint64_t address, uint64_t limit) {
    size_t at = first_range_after(address);
    return at < range_count && ranges[at].start < limit ? ranges[at].start : limit;
}
