/*
 * Determines whether a thread of the guest (a migrated process) is blocked reading a given pipe, socket or
 * terminal, and how many bytes the thread wants. Input that other processes at home also read must not be
 * read ahead, so the shim requests only that many bytes from the home node (demand.c).
 *
 * The current system call comes from /proc/TID/syscall. For poll, select and epoll, the descriptor set is
 * read from the process's memory or from fdinfo. This code runs in the shim's monitor (monitor.h).
 */
#include "guests/shim/blocked-reads.h"

#include "base/files/read-line.h"
#include "base/files/text-files.h"
#include "base/process/proc.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>

enum { MAX_POLL_FDS = 4096, MAX_SELECT_FDS = 4096 };

/* The fixed device number of /dev/tty, which is the same for every process. */
static const unsigned TTY_MAJOR = 5, TTY_MINOR = 0;
/* fdinfo prints device numbers in the kernel's internal encoding, which has this many minor bits. */
static const unsigned KERNEL_MINOR_BITS = 20;

bool read_memory(const struct thread *thread, uint64_t address, void *to, size_t size) {
    struct iovec local = {.iov_base = to, .iov_len = size},
                 remote = {.iov_base = (void *)address, .iov_len = size};
    return process_vm_readv(thread->process, &local, 1, &remote, 1, 0) == (ssize_t)size;
}

bool fd_refers_to(const struct thread *thread, int fd, const struct input_object *object) {
    char path[80];
    struct stat status;
    snprintf(path, sizeof path, "/proc/%d/task/%d/fd/%d", thread->process, thread->id, fd);
    if (fd < 0 || stat(path, &status) != 0) return false;
    if (object->terminal && S_ISCHR(status.st_mode) && status.st_rdev == makedev(TTY_MAJOR, TTY_MINOR))
        return true;
    return status.st_dev == object->device && status.st_ino == object->inode;
}

bool poll_set_has(const struct thread *thread, uint64_t entries, uint64_t count,
                  const struct input_object *object) {
    static struct pollfd set[MAX_POLL_FDS];
    if (count > MAX_POLL_FDS) count = MAX_POLL_FDS;
    if (!read_memory(thread, entries, set, (size_t)count * sizeof *set)) return false;
    for (uint64_t i = 0; i < count; i++)
        if ((set[i].events & (POLLIN | POLLRDNORM)) != 0 && fd_refers_to(thread, set[i].fd, object))
            return true;
    return false;
}

bool select_set_has(const struct thread *thread, uint64_t count, uint64_t bits,
                    const struct input_object *object) {
    unsigned char set[MAX_SELECT_FDS / 8];
    if (count > MAX_SELECT_FDS) count = MAX_SELECT_FDS;
    if (bits == 0 || !read_memory(thread, bits, set, (size_t)(count + 7) / 8)) return false;
    for (unsigned fd = 0; fd < count; fd++)
        if ((set[fd / 8] >> fd % 8 & 1) != 0 && fd_refers_to(thread, (int)fd, object)) return true;
    return false;
}

/*
 * fdinfo has one line per epoll entry. Entries are matched by inode and device, because the descriptor number
 * may since have been reused for another file.
 */
bool epoll_has(const struct thread *thread, int epoll, const struct input_object *object) {
    char path[80], line[256];
    bool found = false;
    snprintf(path, sizeof path, "/proc/%d/task/%d/fdinfo/%d", thread->process, thread->id, epoll);
    FILE *entries = fopen(path, "re");
    if (entries == NULL) return false;
    while (!found && read_line(line, sizeof line, entries)) {
        int fd;
        unsigned events, device;
        unsigned long inode;
        if (sscanf(line, "tfd: %d events: %x data: %*x pos:%*d ino:%lx sdev:%x", &fd, &events, &inode,
                   &device) != 4)
            continue;
        bool same = inode == object->inode &&
                    device == (major(object->device) << KERNEL_MINOR_BITS | minor(object->device));
        found = (events & EPOLLIN) != 0 && (same || (object->terminal && fd_refers_to(thread, fd, object)));
    }
    fclose(entries);
    return found;
}

/* Decoding of the system call in which a thread is blocked. */

enum { MAX_IOVECS = 1024 };

/*
 * An interrupted poll continues as restart_syscall with its original arguments, but so do sleeps and futex
 * waits. The second argument usually tells them apart: a small descriptor count for poll, a pointer for
 * nanosleep, and an operation of at least FUTEX_PRIVATE_FLAG (128) for a private futex.
 */
static const uint64_t MAX_RESTARTED_POLL_FDS = 128;

/* A system call as /proc/TID/syscall shows it. */
struct blocked_syscall {
    long number;
    uint64_t arguments[6];
};

static bool read_current_syscall(const struct thread *thread, struct blocked_syscall *call) {
    char text[256];
    uint64_t *to = call->arguments;
    if (read_proc(thread->id, "syscall", text, sizeof text) <= 0) return false;
    /*
     * The file contains "running" for a running thread, and -1 for a thread that is blocked outside a system
     * call.
     */
    return sscanf(text, "%ld %lx %lx %lx %lx %lx %lx", &call->number, to, to + 1, to + 2, to + 3, to + 4,
                  to + 5) == 7 &&
           call->number >= 0;
}

/* A stopped or frozen thread still shows its last system call, so the state must be checked too. */
static bool is_sleeping(const struct thread *thread) {
    char text[512];
    const char *state = read_stat(thread->id, text, sizeof text);
    return state != NULL && *state == 'S';
}

static struct read_demand sized_demand(uint64_t bytes) {
    return (struct read_demand){.bytes = bytes < MAX_DEMAND_BYTES ? (size_t)bytes : MAX_DEMAND_BYTES};
}

static struct read_demand iovec_demand(const struct thread *thread, uint64_t address, uint64_t count) {
    static struct iovec vector[MAX_IOVECS];
    uint64_t sum = 0;
    if (count > MAX_IOVECS || !read_memory(thread, address, vector, (size_t)count * sizeof *vector))
        return sized_demand(1);
    for (uint64_t i = 0; i < count && sum < MAX_DEMAND_BYTES; i++) sum += vector[i].iov_len;
    return sized_demand(sum);
}

static struct read_demand msghdr_demand(const struct thread *thread, uint64_t address) {
    struct msghdr message;
    if (!read_memory(thread, address, &message, sizeof message)) return sized_demand(1);
    return iovec_demand(thread, (uint64_t)message.msg_iov, (uint64_t)message.msg_iovlen);
}

/* MSG_PEEK consumes no data, so a peek is treated like a poll. */
static struct read_demand unless_peeking(uint64_t flags, struct read_demand demand) {
    return (flags & MSG_PEEK) != 0 ? (struct read_demand){.bytes = 1, .polled = true} : demand;
}

/*
 * Returns the requested size for the read calls whose first argument is the descriptor, and zero for other
 * calls.
 */
static struct read_demand read_syscall_demand(const struct thread *thread,
                                              const struct blocked_syscall *call) {
    const uint64_t *arguments = call->arguments;
    switch (call->number) {
    case SYS_read:
    case SYS_pread64: return sized_demand(arguments[2]);
    case SYS_recvfrom: return unless_peeking(arguments[3], sized_demand(arguments[2]));
    case SYS_readv:
    case SYS_preadv:
    case SYS_preadv2: return iovec_demand(thread, arguments[1], arguments[2]);
    case SYS_recvmsg: return unless_peeking(arguments[2], msghdr_demand(thread, arguments[1]));
    case SYS_recvmmsg: return unless_peeking(arguments[3], msghdr_demand(thread, arguments[1]));
    case SYS_splice: return sized_demand(arguments[4]);
    case SYS_tee: return sized_demand(arguments[2]);
    default: return sized_demand(0);
    }
}

static bool is_polling(const struct thread *thread, const struct blocked_syscall *call,
                       const struct input_object *object) {
    const uint64_t *arguments = call->arguments;
    switch (call->number) {
    case SYS_poll:
    case SYS_ppoll: return poll_set_has(thread, arguments[0], arguments[1], object);
    case SYS_restart_syscall:
        return arguments[1] < MAX_RESTARTED_POLL_FDS &&
               poll_set_has(thread, arguments[0], arguments[1], object);
    case SYS_select:
    case SYS_pselect6: return select_set_has(thread, arguments[0], arguments[1], object);
    case SYS_epoll_wait:
    case SYS_epoll_pwait:
    case SYS_epoll_pwait2: return epoll_has(thread, (int)arguments[0], object);
    default: return false;
    }
}

struct read_demand thread_read_demand(const struct thread *thread, const struct input_object *object) {
    struct blocked_syscall call;
    struct read_demand demand = {.bytes = 0};
    if (!read_current_syscall(thread, &call)) return demand;
    if (call.number == SYS_sendfile) {
        if (fd_refers_to(thread, (int)call.arguments[1], object)) demand = sized_demand(call.arguments[3]);
    } else if (is_polling(thread, &call, object)) {
        demand = (struct read_demand){.bytes = 1, .polled = true};
    } else {
        demand = read_syscall_demand(thread, &call);
        if (demand.bytes > 0 && !fd_refers_to(thread, (int)call.arguments[0], object)) demand.bytes = 0;
    }
    if (demand.bytes > 0 && !is_sleeping(thread)) demand.bytes = 0;
    return demand;
}

struct reader_search {
    const struct input_object *object;
    struct thread *reader;
    struct read_demand demand;
};

static bool is_waiting_to_read(void *context, const struct thread *thread) {
    struct reader_search *search = context;
    search->demand = thread_read_demand(thread, search->object);
    if (search->demand.bytes > 0) *search->reader = *thread;
    return search->demand.bytes > 0;
}

struct read_demand find_blocked_reader(const struct plan *plan, const struct input_object *object,
                                       struct thread *reader) {
    struct reader_search search = {.object = object, .reader = reader};
    visit_threads(plan, is_waiting_to_read, &search);
    return search.demand;
}

/* Evidence of a guest that reads without blocking, and of the size of its reads. */

static bool has_nonblocking_fd(void *context, const struct thread *thread) {
    const struct input_object *object = context;
    char path[64];
    bool found = false;
    if (thread->id != thread->process) return false; /* threads share the descriptor table */
    snprintf(path, sizeof path, "/proc/%d/fd", thread->process);
    DIR *directory = opendir(path);
    if (directory == NULL) return false;
    for (struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
        int fd = entry->d_name[0] == '.' ? -1 : atoi(entry->d_name);
        found = fd >= 0 && fd_refers_to(thread, fd, object) &&
                (descriptor_flags(thread->process, fd) & (O_NONBLOCK | O_ASYNC)) != 0;
    }
    closedir(directory);
    return found;
}

bool is_opened_nonblocking(const struct plan *plan, const struct input_object *object) {
    struct input_object target = *object;
    return visit_threads(plan, has_nonblocking_fd, &target);
}

static bool add_thread_usage(void *context, const struct thread *thread) {
    struct cpu_usage *usage = context;
    char text[128];
    unsigned long run_ns, time_slices;
    if (read_proc(thread->id, "schedstat", text, sizeof text) <= 0 ||
        sscanf(text, "%lu %*u %lu", &run_ns, &time_slices) != 2)
        return false;
    usage->run_ns += run_ns;
    usage->time_slices += time_slices;
    return false;
}

struct cpu_usage read_cpu_usage(const struct plan *plan) {
    struct cpu_usage usage = {0, 0};
    visit_threads(plan, add_thread_usage, &usage);
    return usage;
}

bool read_io_counters(pid_t process, struct io_counters *counters) {
    char text[512];
    return read_proc(process, "io", text, sizeof text) > 0 &&
           sscanf(text, "rchar: %lu wchar: %*u syscr: %lu", &counters->read_bytes, &counters->read_calls) ==
               2;
}
