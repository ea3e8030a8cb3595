/* krg-offsets, and the relay's calls to that helper. See offset-keeper.h. */
#include "guests/shim/offset-keeper.h"

#include "base/io/byte-queue.h"
#include "base/io/root-socket.h"
#include "base/privileges/privileges.h"
#include "base/process/daemon.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/shim/guest-proc.h"
#include "sandbox/common/lock-copies.h"
#include "sandbox/common/offset-probes.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* The helper keeps channel N at this descriptor plus N. See agent/migration/source/guest-shared-files.ts. */
enum { FIRST_FILE_FD = 200 };
/* The agent waits 3 s for the plan, and 10 s for the state of a frozen guest. */
enum { RECEIVE_TIMEOUT_MS = 2500, EXCHANGE_TIMEOUT_MS = 5000, BIND_TIMEOUT_MS = 60000 };

static bool is_open_file(const struct planned_channel *channel) {
    return channel->kind == KIND_FILE && channel->fd != CLOSED_BY_GUEST;
}

static int count_shared_files(const struct plan *plan) {
    int count = 0;
    for (int i = 0; i < plan->channel_count; i++) count += is_open_file(&plan->channels[i]);
    return count;
}

bool has_shared_files(const struct plan *plan) {
    return count_shared_files(plan) > 0;
}

/* The helper's copy of one of the guest's descriptions. */
struct kept_file {
    int fd;
    int64_t exchanged_offset; /* the guest's offset after the last exchange */
};

struct probe_result {
    int64_t value; /* negative: the probe has failed with errno */
    bool flag;
};

static struct probe_result probe(int fd, enum offset_probe type, int64_t argument) {
    const int64_t end = FIRST_OFFSET_PROBE + type;
    struct flock range = {.l_type = F_RDLCK, .l_start = argument, .l_len = end - argument + 1};
    if (fcntl(fd, F_OFD_GETLK, &range) != 0) return (struct probe_result){.value = -1};
    const bool is_answer = range.l_type != F_UNLCK && range.l_start + (range.l_len - 1) == end;
    if (!is_answer) errno = EXDEV; /* the file is not on homefs */
    return (struct probe_result){is_answer ? range.l_start : -1, range.l_type == F_WRLCK};
}

/* The guest's file was opened with O_APPEND only to bypass the page cache. Returns false with errno. */
static bool bind_file(struct kept_file *file, int64_t id) {
    const struct probe_result home = probe(file->fd, PROBE_BIND, id);
    if (home.value < 0) return false;
    const int flags = fcntl(file->fd, F_GETFL) & ~O_APPEND;
    file->exchanged_offset = home.value;
    return fcntl(file->fd, F_SETFL, home.flag ? flags | O_APPEND : flags) == 0 &&
           lseek(file->fd, home.value, SEEK_SET) >= 0;
}

/* lseek(2) waits for a running read or write of the guest, and so never sees half of a transfer. */
static void exchange_file(struct kept_file *file, enum exchange occasion) {
    if (occasion == EXCHANGE_OUTPUT && lseek(file->fd, 0, SEEK_CUR) == file->exchanged_offset) return;
    const struct probe_result home =
        probe(file->fd, PROBE_BEGIN, occasion == EXCHANGE_DUMP || occasion == EXCHANGE_EXIT);
    if (home.value < 0) return; /* the file server is fenced or gone, so the tree is lost */
    file->exchanged_offset = lseek(file->fd, 0, SEEK_CUR);
    if (file->exchanged_offset == home.value && (!home.flag || occasion == EXCHANGE_OUTPUT)) return;
    const int64_t biased = probe(file->fd, PROBE_EXCHANGE, file->exchanged_offset).value;
    if (biased < 0 || biased == OFFSET_SHIFT_BIAS) return;
    /* The seek is relative, because the guest may have made further transfers since. */
    file->exchanged_offset = lseek(file->fd, biased - OFFSET_SHIFT_BIAS, SEEK_CUR);
    if (file->exchanged_offset >= 0) probe(file->fd, PROBE_MOVED, 0);
}

/* Stores the copies in `files`, binds them unless they are the real descriptions, and returns 0 or an errno.
 */
static int take_files(const struct plan *plan, struct kept_file *files) {
    for (const struct planned_channel *at = plan->channels; at < plan->channels + plan->channel_count; at++) {
        if (!is_open_file(at)) continue;
        const int copy = copy_descriptor(plan, at->holder, at->holder_fd);
        files->fd = copy < 0 ? -1 : dup2(copy, FIRST_FILE_FD + (int)at->id);
        if (files->fd < 0) return errno;
        close(copy);
        if (plan->files_address == NULL && !bind_file(files, shared_file_id(plan->root, at->id)))
            return errno;
        files++;
    }
    return keep_capabilities(0) ? 0 : EPERM;
}

/* Answers the start and each request of the relay with an errno, or 0. */
_Noreturn static void run_keeper(const struct plan *plan, int relay) {
    struct kept_file files[MAX_CHANNELS] = {0};
    const bool is_remote = plan->files_address == NULL;
    int count = count_shared_files(plan);
    prctl(PR_SET_NAME, "krg-offsets");
    setsid(); /* the shim's session and group have IDs that another tree may need */
    if (dup2(relay, STDIN_FILENO) < 0) _exit(EXIT_REFUSED);
    close_from(STDERR_FILENO + 1);
    const int error = take_files(plan, files);
    for (enum exchange occasion; send(STDIN_FILENO, &error, sizeof error, MSG_NOSIGNAL) > 0 && error == 0 &&
                                 recv(STDIN_FILENO, &occasion, sizeof occasion, 0) > 0;) {
        for (int i = 0; i < count && is_remote; i++) exchange_file(&files[i], occasion);
        if (occasion != EXCHANGE_EXIT || has_guest_processes(plan)) continue;
        /* A description keeps its locks while any copy is open, and the parent is about to see the exit. */
        for (; count > 0; count--) {
            if (is_remote) probe(files[count - 1].fd, PROBE_UNBIND, 0);
            close(files[count - 1].fd);
        }
    }
    _exit(0);
}

int fork_offset_keeper(const struct plan *plan) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return -1;
    const pid_t child = clone3(&(struct clone_args){.exit_signal = SIGCHLD});
    if (child == 0) run_keeper(plan, pair[1]);
    close(pair[1]);
    if (child < 0) close(pair[0]);
    return child < 0 ? -1 : pair[0];
}

static bool await_input(int fd, int timeout_ms) {
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, timeout_ms) == 1;
}

bool await_bound_files(struct offset_keeper *keeper, int socket) {
    int error = socket < 0 ? EAGAIN : ETIMEDOUT;
    if (socket >= 0 && await_input(socket, BIND_TIMEOUT_MS) && recv(socket, &error, sizeof error, 0) <= 0)
        error = EPIPE;
    if (error != 0) return fail("cannot share a file's offset with the home node: %s", strerror(error));
    keeper->socket = socket;
    return true;
}

void collect_exchange(struct offset_keeper *keeper) {
    int unused;
    if (!keeper->is_pending || !await_input(keeper->socket, 0)) return;
    if (recv(keeper->socket, &unused, sizeof unused, 0) <= 0) kill_self();
    keeper->is_pending = false;
}

bool exchange_offsets(struct offset_keeper *keeper, enum exchange occasion, struct lease *lease) {
    enum { LEASE_CHECK_INTERVAL_MS = 100 };
    if (keeper->socket == 0) return true;
    collect_exchange(keeper);
    if (keeper->is_pending) return false;
    if (send(keeper->socket, &occasion, sizeof occasion, MSG_NOSIGNAL) < 0) kill_self();
    keeper->is_pending = true;
    const long long deadline_ms = now_ms() + EXCHANGE_TIMEOUT_MS;
    while (!await_input(keeper->socket, LEASE_CHECK_INTERVAL_MS) && now_ms() < deadline_ms)
        if (occasion != EXCHANGE_DUMP) lease_enforce(lease);
    collect_exchange(keeper);
    return !keeper->is_pending;
}

/* Returns the first connection from root, or -1. */
static int await_sender(const char *address) {
    const long long deadline_ms = now_ms() + RECEIVE_TIMEOUT_MS;
    const int listener = listen_for_descriptors(address);
    int sender = -1;
    if (listener < 0) return -1;
    while (sender < 0 && now_ms() < deadline_ms && await_input(listener, RECEIVE_TIMEOUT_MS))
        sender = accept_root(listener);
    close(listener);
    return sender;
}

bool receive_shared_files(const struct plan *plan, int by_channel[MAX_CHANNELS]) {
    struct lock_copy message;
    const int sender = await_sender(plan->files_address);
    int missing = count_shared_files(plan), fd;
    while (sender >= 0 && missing > 0 && receive_lock_copy(sender, &message, &fd) == 0 && fd >= 0 &&
           message.id < MAX_CHANNELS && send_lock_copy(sender, &message, -1) == 0) {
        by_channel[message.id] = fd;
        missing--;
    }
    if (sender >= 0) close(sender);
    return missing == 0 || fail("the files that the process shares with its parent have not arrived");
}
