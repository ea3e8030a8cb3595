/* krg-mappings, which inspects the shared mappings of processes for krg-homefs. See mapping-helper.h. */
#include "sandbox/homefs/common/mapping-helper.h"

#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/process/daemon.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/syscalls.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/capability.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

/* A process may hold its mmap lock while it waits for the very endpoint that waits for the helper. */
enum { REPLY_TIMEOUT_MS = 2000 };
/*
 * Any user can make the reads of their own /proc/PID/maps slow. The second limit is for the processes of
 * users without write permission, which can only have inherited or received the file.
 */
enum { SCAN_TIMEOUT_MS = 1700, UNLIKELY_SCAN_TIMEOUT_MS = 200 };

enum query_type {
    QUERY_THREAD,
    QUERY_OTHERS,
    QUERY_OPENER,
    QUERY_WRITER,
    QUERY_CALL,
    QUERY_READER,
    QUERY_TRANSFER,
    REPORT_FAULT,
    REPORT_WRITE
};

/* A query, and also its reply. */
struct query {
    uint32_t serial, type, pid, answer;
    uint64_t subject; /* from the remote end: an inode number; from the home end: an address in `pid` */
    uint64_t opener;  /* the PID for QUERY_OPENER and QUERY_WRITER */
    bool is_write;    /* for QUERY_TRANSFER */
};

/* A line of /proc/PID/maps. */
struct mapping {
    uint32_t pid;
    uint64_t address, end, inode;
    char mode[5], device[16];
    const char *path;  /* valid until the next search */
    struct statx file; /* only for the probe of a query from the home end */
};

typedef bool mapping_matcher(const struct mapping *found, const struct mapping *wanted);

static char **command_line;
static int helper = -1;

/* Returns 1 and fills in `found` if the process has a matching mapping, 0 if not, and -1 if /proc fails. */
static int find_mapping(uint32_t pid, mapping_matcher *matches, const struct mapping *wanted,
                        struct mapping *found) {
    static char *line;
    static size_t capacity;
    char path[32];
    int result = 0, offset;
    snprintf(path, sizeof path, "/proc/%u/maps", pid);
    FILE *maps =
        fdopen(open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC), "r"); /* the owner can lease the file */
    if (maps == NULL) return -1;
    while (result == 0 && getline(&line, &capacity, maps) > 0) {
        /* Only a search by address can match a private mapping, so skip the cost of parsing. */
        const char *mode = strchr(line, ' ');
        if (mode == NULL || (wanted->address == 0 && strnlen(mode, 5) == 5 && mode[4] == 'p')) continue;
        line[strcspn(line, "\n")] = '\0';
        if (sscanf(line, "%" SCNx64 "-%" SCNx64 " %4s %*x %15s %" SCNu64 " %n", &found->address, &found->end,
                   found->mode, found->device, &found->inode, &offset) != 5)
            continue;
        found->pid = pid;
        found->path = line + offset;
        result = matches(found, wanted);
    }
    fclose(maps);
    return result;
}

static bool is_shared_writable(const struct mapping *found) {
    return found->mode[1] == 'w' && found->mode[3] == 's';
}

/* Device 00:01 holds anonymous shared memory, whose inode numbers are unrelated to those of files. */
static bool writes_inode(const struct mapping *found, const struct mapping *wanted) {
    return is_shared_writable(found) && found->inode == wanted->inode && strcmp(found->device, "00:01") != 0;
}

static bool is_probe(const struct mapping *found, const struct mapping *wanted) {
    return found->address == wanted->address && found->inode != 0 &&
           (strcmp(found->mode, "---p") == 0 || strcmp(found->mode, "-w-s") == 0);
}

/* Never waits for the file system. With an empty `mask`, FUSE reports the device even to another user. */
static bool stat_cached(const char *path, unsigned mask, struct statx *file) {
    return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, mask, file) == 0;
}

static bool stat_mapped_file(const struct mapping *mapping, unsigned mask, struct statx *file) {
    char path[80];
    snprintf(path, sizeof path, "/proc/%u/map_files/%" PRIx64 "-%" PRIx64, mapping->pid, mapping->address,
             mapping->end);
    return stat_cached(path, mask, file);
}

static bool is_same_device(const struct statx *one, const struct statx *other) {
    return one->stx_dev_major == other->stx_dev_major && one->stx_dev_minor == other->stx_dev_minor;
}

/*
 * Any other kind of mapping needs only read access, with which a user must not fail the file's writers. The
 * subvolumes of a btrfs repeat each other's inode numbers, and only stat(2) tells the subvolumes apart.
 */
static bool holds_file(const struct mapping *found, const struct mapping *wanted) {
    struct statx file;
    if (found->inode != wanted->inode || strcmp(found->device, wanted->device) != 0 ||
        !is_shared_writable(found))
        return false;
    return stat_mapped_file(found, 0, &file) ? is_same_device(&file, &wanted->file) : errno != ENOENT;
}

/* Returns the first number of a line in /proc/PID/status, or -1. */
static long read_status_field(uint32_t pid, const char *label) {
    char path[32], text[1024];
    snprintf(path, sizeof path, "/proc/%u/status", pid);
    const char *line = read_text(path, text, sizeof text) > 0 ? strstr(text, label) : NULL;
    return line == NULL ? -1 : strtol(line + strlen(label), NULL, 10);
}

/* Ends the calling process after `ms`, even while the process waits for another process's mmap lock. */
static void limit_time(long ms) {
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {ms / 1000, ms % 1000 * 1000}}, NULL);
}

/* Whether the process belongs to the server's user, to the file's owner or to root. */
static bool is_likely_writer(uint32_t pid, uid_t uid, const struct mapping *file) {
    char path[32];
    struct statx process;
    snprintf(path, sizeof path, "/proc/%u", pid);
    return stat_cached(path, STATX_UID, &process) &&
           (process.stx_uid == uid || process.stx_uid == file->file.stx_uid || process.stx_uid == 0);
}

static void limit_time_for_other_users(const struct mapping *file) {
    if ((file->file.stx_mode & (S_IWGRP | S_IWOTH)) == 0) limit_time(UNLIKELY_SCAN_TIMEOUT_MS);
}

static bool has_address_space(uint32_t thread) {
    char path[32], pages[8];
    snprintf(path, sizeof path, "/proc/%u/statm", thread);
    return read_text(path, pages, sizeof pages) > 0 && pages[0] != '0';
}

/*
 * Returns the ID under which /proc shows a process's mappings and descriptors. That ID is the PID, unless the
 * main thread has exited while other threads still run.
 */
static uint32_t live_thread_of(uint32_t pid) {
    char path[32];
    uint32_t live = pid;
    snprintf(path, sizeof path, "/proc/%u/task", pid);
    DIR *threads = has_address_space(pid) ? NULL : opendir(path);
    if (threads == NULL) return pid;
    for (const struct dirent *entry; live == pid && (entry = readdir(threads)) != NULL;) {
        uint32_t thread = (uint32_t)strtoul(entry->d_name, NULL, 10);
        if (thread != 0 && thread != pid && has_address_space(thread)) live = thread;
    }
    closedir(threads);
    return live;
}

/* Searches either the likely writers, or all other processes. */
static bool find_other_holder(const struct mapping *file, uid_t uid, bool is_likely) {
    struct mapping found;
    bool is_held = false;
    DIR *processes = opendir("/proc");
    if (processes == NULL) return false;
    for (const struct dirent *entry; !is_held && (entry = readdir(processes)) != NULL;) {
        uint32_t pid = (uint32_t)strtoul(entry->d_name, NULL, 10);
        is_held = pid != 0 && pid != file->pid && is_likely_writer(pid, uid, file) == is_likely &&
                  find_mapping(live_thread_of(pid), holds_file, file, &found) == 1;
    }
    closedir(processes);
    return is_held;
}

static bool is_user_program(uint32_t pid) {
    char path[32], name[32];
    snprintf(path, sizeof path, "/proc/%u/comm", pid);
    return read_text(path, name, sizeof name) > 0 && strncmp(name, "krg-", 4) != 0;
}

static bool has_read_write_descriptor(uint32_t pid, const struct mapping *file) {
    char path[NAME_MAX + 32], text[256], inode_line[32];
    struct statx found;
    bool is_open = false;
    snprintf(inode_line, sizeof inode_line, "\nino:\t%" PRIu64 "\n", file->inode);
    snprintf(path, sizeof path, "/proc/%u/fdinfo", pid);
    DIR *descriptors = opendir(path);
    if (descriptors == NULL) return false;
    for (const struct dirent *entry; !is_open && (entry = readdir(descriptors)) != NULL;) {
        snprintf(path, sizeof path, "/proc/%u/fdinfo/%s", pid, entry->d_name);
        const char *flags = read_text(path, text, sizeof text) > 0 ? strstr(text, "\nflags:") : NULL;
        snprintf(path, sizeof path, "/proc/%u/fd/%s", pid, entry->d_name);
        is_open = flags != NULL && (strtoul(flags + strlen("\nflags:"), NULL, 8) & O_ACCMODE) == O_RDWR &&
                  strstr(text, inode_line) != NULL && stat_cached(path, 0, &found) &&
                  is_same_device(&found, &file->file);
    }
    closedir(descriptors);
    return is_open;
}

/*
 * Takes the file's identity from the worker's own line in /proc, because stat(2) reports another device on
 * btrfs and overlayfs. The worker can thus ask only about files that the worker can open.
 */
static bool inspect_local_processes(const struct query *query, uid_t uid) {
    struct mapping file = {0}, found;
    uint32_t opener = (uint32_t)query->opener;
    if (find_mapping(query->pid, is_probe, &(struct mapping){.address = query->subject}, &file) != 1)
        return false;
    if (!stat_mapped_file(&file, STATX_UID | STATX_MODE, &file.file)) stat_mapped_file(&file, 0, &file.file);
    file.address = 0;
    if (query->type == QUERY_OTHERS) {
        if (find_other_holder(&file, uid, true)) return true;
        limit_time_for_other_users(&file);
        return find_other_holder(&file, uid, false);
    }
    if (!is_likely_writer(opener, uid, &file)) limit_time_for_other_users(&file);
    if (!is_user_program(opener)) return false;
    if (query->type == QUERY_WRITER) return true;
    uint32_t thread = live_thread_of(opener);
    return has_read_write_descriptor(thread, &file) || find_mapping(thread, holds_file, &file, &found) == 1;
}

/* Uses a child with a time limit, so that a process that blocks one query does not block the next query. */
static bool answer_home_end(const struct query *query, uid_t uid) {
    enum { EXIT_YES = 100 };
    int status = 0;
    if (read_status_field(query->pid, "\nPPid:") != getppid()) return false;
    pid_t child = fork();
    if (child == 0) {
        limit_time(SCAN_TIMEOUT_MS);
        _exit(inspect_local_processes(query, uid) ? EXIT_YES : 0);
    }
    return child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status) &&
           WEXITSTATUS(status) == EXIT_YES;
}

static void write_to_standard_error(uint32_t thread, uid_t uid, const char *text) {
    long pid = read_status_field(thread, "\nTgid:");
    int process = (int)syscall(SYS_pidfd_open, pid, 0);
    if (process < 0) return;
    int fd = (int)syscall(SYS_pidfd_getfd, process, STDERR_FILENO, 0);
    /* Check the user afterward, because the process may have executed a setuid program in between. */
    char path[32], status[1024], ids[64];
    snprintf(path, sizeof path, "/proc/%ld/status", pid);
    snprintf(ids, sizeof ids, "\nUid:\t%u\t%u\t%u\t", uid, uid, uid);
    if (fd >= 0 && read_text(path, status, sizeof status) > 0 && strstr(status, ids) != NULL &&
        poll(&(struct pollfd){.fd = process, .events = POLLIN}, 1, 0) == 0 &&
        poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, 0) == 1)
        dprintf(fd, "%s", text);
    if (fd >= 0) close(fd);
    close(process);
}

static bool answer_remote_end(const struct query *query, uid_t uid) {
    static const char ADVICE[] = "Run the programs that share the file on one node.";
    const struct mapping wanted = {.inode = query->subject};
    struct mapping found;
    char text[PIPE_BUF];
    if (read_status_field(query->pid, "\nUid:") != (long)uid) return false;
    if (query->type == REPORT_WRITE) {
        /* The process may be in munmap(2), so its list of mappings is not available. */
        snprintf(text, sizeof text,
                 "krg: changes to a mapped file (inode %" PRIu64 ") were discarded, because a process on "
                 "another node has changed the file too. %s\n",
                 query->subject, ADVICE);
    } else {
        if (find_mapping(query->pid, writes_inode, &wanted, &found) != 1) return false;
        if (query->type == QUERY_THREAD) return true;
        snprintf(text, sizeof text,
                 "krg: cannot use the shared writable mapping of %.1024s, because a process on another node "
                 "has mapped or locked the file. %s\n",
                 found.path, ADVICE);
    }
    write_to_standard_error(query->pid, uid, text);
    return true;
}

/*
 * Returns the result for find_system_call(), and stores the call's first four arguments. The arguments never
 * leave the helper.
 */
static int read_system_call(uint32_t thread, uid_t uid, uint64_t arguments[4]) {
    char path[32], text[256];
    int number = CALL_UNKNOWN; /* the text is "running" */
    snprintf(path, sizeof path, "/proc/%u/syscall", thread);
    if (read_status_field(thread, "\nUid:") != (long)uid || read_text(path, text, sizeof text) <= 0)
        return NO_CALL;
    sscanf(text, "%d %" SCNx64 " %" SCNx64 " %" SCNx64 " %" SCNx64, &number, &arguments[0], &arguments[1],
           &arguments[2], &arguments[3]);
    return number;
}

/* Returns the TRANSFER_* flags for the reading or the writing half of a call. */
static int classify_transfer(int number, const uint64_t arguments[4], bool is_write) {
    enum { SPLICES = TRANSFER_USES_OFFSET | TRANSFER_SPLICES };
    /* No 64-bit call with one of these numbers of the 32-bit calls reads or writes a file. */
    enum { I386_PREAD = 180, I386_PWRITE = 181, I386_PREADV = 333, I386_PWRITEV = 334 };
    switch (number) {
    case CALL_UNKNOWN: return CALL_UNKNOWN;
    case SYS_pread64:
    case SYS_pwrite64:
    case SYS_preadv:
    case SYS_pwritev:
    case SYS_io_submit:
    case I386_PREAD:
    case I386_PWRITE:
    case I386_PREADV:
    case I386_PWRITEV: return 0;
    case SYS_preadv2:
    case SYS_pwritev2: return arguments[3] == UINT64_MAX ? TRANSFER_USES_OFFSET : 0;
    case SYS_sendfile: return is_write || arguments[2] == 0 ? SPLICES : 0;
    case SYS_splice:
    case SYS_copy_file_range: return arguments[is_write ? 3 : 1] == 0 ? SPLICES : 0;
    default: return TRANSFER_USES_OFFSET;
    }
}

static int answer_call_query(const struct query *query, uid_t uid) {
    /* The C library defines O_LARGEFILE as 0, but musl and Rust pass the kernel's value. */
    static const uint32_t HARMLESS_FLAGS = O_CLOEXEC | O_NOCTTY | O_NOFOLLOW | O_NONBLOCK | 0100000;
    uint64_t arguments[4] = {0};
    int number = read_system_call(query->pid, uid, arguments);
    if (query->type == QUERY_CALL) return number;
    if (query->type == QUERY_TRANSFER) return classify_transfer(number, arguments, query->is_write);
    uint32_t flags = (uint32_t)arguments[number == SYS_open ? 1 : 2];
    return (number == SYS_open || number == SYS_openat) && (flags & ~HARMLESS_FLAGS) == O_RDONLY;
}

static _Noreturn void run_helper(int endpoint, bool is_home, uid_t uid) {
    static const struct user HELPER_USER = {.uid = UNPRIVILEGED_UID, .gid = UNPRIVILEGED_UID};
    /*
     * The remote end's helper also reads /proc/PID/syscall. The home end's helper follows the links in
     * /proc/PID/fd and /proc/PID/map_files.
     */
    uint64_t capabilities =
        1ULL << CAP_SYS_PTRACE | 1ULL << CAP_DAC_READ_SEARCH | (is_home ? 1ULL << CAP_CHECKPOINT_RESTORE : 0);
    struct query query;
    set_helper_title("krg-mappings");
    signal(SIGPIPE, SIG_IGN);
    close_all_except(STDIN_FILENO, &endpoint, 1);
    if (!switch_credentials(&HELPER_USER, capabilities) || !allow_mapping_helper_syscalls(is_home)) _exit(1);
    while (read(endpoint, &query, sizeof query) == (ssize_t)sizeof query) {
        if (!is_home &&
            (query.type == QUERY_CALL || query.type == QUERY_READER || query.type == QUERY_TRANSFER))
            query.answer = (uint32_t)answer_call_query(&query, uid);
        else query.answer = is_home ? answer_home_end(&query, uid) : answer_remote_end(&query, uid);
        if (write(endpoint, &query, sizeof query) < 0) break;
    }
    _exit(0);
}

void init_mapping_helper(char **arguments) {
    command_line = arguments;
}

void set_helper_title(const char *name) {
    set_process_title(command_line, name);
}

bool start_mapping_helper(bool is_home, uid_t uid) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return false;
    pid_t child = fork();
    if (child == 0) run_helper(ends[1], is_home, uid);
    close(ends[1]);
    helper = ends[0];
    return child > 0;
}

int mapping_helper_descriptor(void) {
    return helper;
}

/* If the helper has exited, the home end assumes a conflict, because a missed conflict would lose data. */
static bool has_helper_exited(void) {
    return poll(&(struct pollfd){.fd = helper}, 1, 0) == 1;
}

/* Returns the helper's answer, or `fallback`. Discards late replies to earlier queries. */
static int query_helper(struct query query, int fallback) {
    static pthread_mutex_t query_lock = PTHREAD_MUTEX_INITIALIZER;
    static uint32_t count;
    struct query reply = {0};
    if (helper < 0) return fallback;
    pthread_mutex_lock(&query_lock);
    query.serial = (uint32_t)getpid() << 16 ^ ++count; /* differs from those of a killed worker */
    bool is_waiting = send(helper, &query, sizeof query, MSG_NOSIGNAL | MSG_DONTWAIT) > 0, has_reply = false;
    while (is_waiting && !has_reply) {
        is_waiting = poll(&(struct pollfd){.fd = helper, .events = POLLIN}, 1, REPLY_TIMEOUT_MS) == 1 &&
                     read(helper, &reply, sizeof reply) == (ssize_t)sizeof reply;
        has_reply = is_waiting && reply.serial == query.serial;
    }
    pthread_mutex_unlock(&query_lock);
    return has_reply ? (int)reply.answer : fallback;
}

bool is_mapped_by_thread(uint32_t thread, uint64_t inode) {
    return query_helper((struct query){.type = QUERY_THREAD, .pid = thread, .subject = inode}, true);
}

int find_system_call(uint32_t thread) {
    return query_helper((struct query){.type = QUERY_CALL, .pid = thread}, CALL_UNKNOWN);
}

bool is_opening_for_reading(uint32_t thread) {
    return query_helper((struct query){.type = QUERY_READER, .pid = thread}, false);
}

/* The thread has sent its request and is about to sleep, but may first have to wait for a CPU. */
uint32_t find_transfer_flags(uint32_t thread, bool is_write) {
    enum { MAX_ATTEMPTS = 20000, RETRY_DELAY_US = 50 };
    const struct query query = {.type = QUERY_TRANSFER, .pid = thread, .is_write = is_write};
    for (int attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
        const int flags = query_helper(query, TRANSFER_USES_OFFSET);
        if (flags != CALL_UNKNOWN) return (uint32_t)flags;
        usleep(RETRY_DELAY_US);
    }
    return TRANSFER_USES_OFFSET;
}

void report_mapping_conflict(uint32_t thread, uint64_t inode, bool is_write) {
    enum query_type type = is_write ? REPORT_WRITE : REPORT_FAULT;
    query_helper((struct query){.type = type, .pid = thread, .subject = inode}, false);
}

bool is_mapped_by_others(const void *address) {
    return query_helper(
        (struct query){.type = QUERY_OTHERS, .pid = (uint32_t)getpid(), .subject = (uintptr_t)address},
        has_helper_exited());
}

bool is_local_writer(uint32_t pid, const void *address, bool has_written) {
    struct query query = {.type = has_written ? QUERY_WRITER : QUERY_OPENER,
                          .pid = (uint32_t)getpid(),
                          .subject = (uintptr_t)address,
                          .opener = pid};
    return query_helper(query, has_helper_exited());
}
