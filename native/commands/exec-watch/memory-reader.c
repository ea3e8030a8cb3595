/*
 * Part of krg-exec-watch: reads the executable and the execve arguments of non-root processes in a helper
 * process. A user can map a file whose reads never complete (over FUSE, for example), or hold a file's lock
 * in the same way. A blocked krg-exec-watch would stall every execve on the node. A helper that times out is
 * killed and replaced, and that user's programs run locally for a while.
 */
#include "commands/exec-watch/exec-watch.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/io/passed-descriptor.h"
#include "base/system/clock.h"

static const int READ_TIMEOUT_MS = 100;
/* How long a timeout excludes a user. A busy disk can delay the read of a file without anybody's fault. */
static const long long MEMORY_BLOCK_MS = 60000, FILE_BLOCK_MS = 2000;
enum { MAX_BLOCKED_USERS = 32, BUDGET_SLOTS = 256 };
/*
 * A user's queries may take a quarter of the time, after a burst of one second. All queries together may take
 * half of the time, because a user may have many subordinate UIDs.
 */
static const long long USER_COST_FACTOR = 4, TOTAL_COST_FACTOR = 2, MAX_DEBT_US = 4000000;

struct inspection {
    pid_t pid;
    enum file_kind kind;
    bool can_run_remotely;
    char name[NAME_BYTES];
};

static int reader = -1;
static pid_t reader_pid;
static bool is_ready; /* On a busy machine, the helper takes a while to start and raise its priority. */

/*
 * Users whose memory or file made a helper time out. A user stays blocked until the deadline has passed and
 * the stuck helper has exited.
 */
static struct blocked_user {
    uid_t user;
    pid_t reader_pid; /* 0 if the slot is free */
    long long deadline_ms;
} blocked_users[MAX_BLOCKED_USERS];

/*
 * By UID modulo BUDGET_SLOTS, the time at which a user's past queries are paid off (generic cell rate
 * algorithm). Every execve on the node waits during a query, and a user chooses what a query costs.
 */
static long long paid_off_us[BUDGET_SLOTS], total_paid_off_us;

static _Noreturn void run_reader(int socket) {
    struct inspection inspection = {0};
    /* Close all inherited descriptors, so that they do not stay open after krg-exec-watch exits. */
    if (dup2(socket, 0) != 0 || syscall(SYS_close_range, 1U, ~0U, 0U) != 0) _exit(1);
    prctl(PR_SET_NAME, "krg-exec-reader");
    raise_priority();
    /*
     * A query policy says whether to ask the agent about a program name. Drop the copy inherited through
     * fork(), because the parent has the current policies and applies them.
     */
    clear_query_policies();
    send(0, &inspection, sizeof inspection, MSG_NOSIGNAL);
    for (int file; poll(&(struct pollfd){.fd = 0, .events = POLLIN}, 1, -1) > 0 &&
                   receive_with_fd(0, &inspection, sizeof inspection, &file) == 0;) {
        if (file >= 0) inspection.kind = classify_executable(file), close(file);
        else inspection.can_run_remotely = inspect_execve(inspection.pid, inspection.kind, inspection.name);
        if (send(0, &inspection, sizeof inspection, MSG_NOSIGNAL) != (ssize_t)sizeof inspection) break;
    }
    _exit(0);
}

void start_memory_reader(void) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return;
    is_ready = false;
    reader_pid = fork();
    if (reader_pid == 0) run_reader(pair[1]);
    close(pair[1]);
    reader = pair[0];
    if (reader_pid < 0) close(reader), reader = -1;
}

static bool ensure_reader(void) {
    struct inspection ready;
    if (reader < 0) start_memory_reader();
    if (reader >= 0 && !is_ready) is_ready = recv(reader, &ready, sizeof ready, MSG_DONTWAIT) > 0;
    return reader >= 0 && is_ready;
}

static bool has_block_expired(const struct blocked_user *entry) {
    return entry->reader_pid == 0 || (now_ms() > entry->deadline_ms && kill(entry->reader_pid, 0) != 0);
}

/* If the table is full, every user counts as blocked. */
static bool is_user_blocked(uid_t user) {
    bool has_free_slot = false;
    for (size_t i = 0; i < MAX_BLOCKED_USERS; i++) {
        if (has_block_expired(&blocked_users[i])) blocked_users[i].reader_pid = 0;
        if (blocked_users[i].reader_pid == 0) has_free_slot = true;
        else if (blocked_users[i].user == user) return true;
    }
    return !has_free_slot;
}

static void abandon_reader(uid_t user, long long block_ms) {
    kill(reader_pid, SIGKILL);
    close(reader);
    reader = -1;
    for (size_t i = 0; i < MAX_BLOCKED_USERS; i++) {
        if (blocked_users[i].reader_pid != 0) continue;
        blocked_users[i] =
            (struct blocked_user){.user = user, .reader_pid = reader_pid, .deadline_ms = now_ms() + block_ms};
        return;
    }
}

static void charge(long long *paid_off, long long start_us, long long cost_us) {
    *paid_off = (*paid_off > start_us ? *paid_off : start_us) + cost_us;
}

/* Classifies `file`, or inspects the process if `file` is -1. Returns false if no result is available. */
static bool query_reader(uid_t user, struct inspection *inspection, int file) {
    long long start_us = now_us(), *paid_off = &paid_off_us[user % BUDGET_SLOTS];
    if (*paid_off - start_us > MAX_DEBT_US || total_paid_off_us - start_us > MAX_DEBT_US) return false;
    if (is_user_blocked(user) || !ensure_reader()) return false;
    struct pollfd answer = {.fd = reader, .events = POLLIN};
    bool is_answered =
        send_with_fd(reader, inspection, sizeof *inspection, file) == 0 &&
        poll(&answer, 1, READ_TIMEOUT_MS) == 1 &&
        recv(reader, inspection, sizeof *inspection, MSG_DONTWAIT) == (ssize_t)sizeof *inspection;
    long long elapsed_us = now_us() - start_us;
    charge(paid_off, start_us, elapsed_us * USER_COST_FACTOR);
    charge(&total_paid_off_us, start_us, elapsed_us * TOTAL_COST_FACTOR);
    if (!is_answered) abandon_reader(user, file >= 0 ? FILE_BLOCK_MS : MEMORY_BLOCK_MS);
    return is_answered;
}

enum file_kind classify_user_executable(uid_t user, int fd) {
    struct inspection inspection = {.kind = KIND_UNKNOWN};
    return query_reader(user, &inspection, fd) ? inspection.kind : KIND_UNKNOWN;
}

bool inspect_user_execve(uid_t user, pid_t pid, enum file_kind kind, char name[NAME_BYTES]) {
    struct inspection inspection = {.pid = pid, .kind = kind};
    snprintf(inspection.name, sizeof inspection.name, "%s", name);
    if (!query_reader(user, &inspection, -1)) return false;
    snprintf(name, NAME_BYTES, "%s", inspection.name);
    return inspection.can_run_remotely;
}
