/*
 * The root process of `krg-pages serve`. It reads the agent's frames, opens what the agent names, and passes
 * the descriptors to the confined sender (serve.c). The sender can only ask for a new connection to the
 * target, and chooses neither a file nor an address. This process never reads from the network.
 */
#include "migration/pages/serve.h"

#include "base/agent/agent-connection.h"
#include "base/io/passed-descriptor.h"
#include "base/io/root-socket.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/process-handle.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "migration/pages/link.h"
#include "transport/connections/dialer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * The agent connects and sends CONNECT immediately after starting this program, so after STARTUP_TIMEOUT_MS
 * the agent is presumed dead. IMAGE_POLL_INTERVAL_MS is the interval for scanning the image files while CRIU
 * is writing them.
 */
enum { STARTUP_TIMEOUT_MS = 10000, IMAGE_POLL_INTERVAL_MS = 1 };

/*
 * With a large send buffer, the two sides stall each other less when they share their CPUs with other
 * processes. The amount of page data in flight is limited separately, in serve-memory.c.
 */
static const int SEND_BUFFER_BYTES = 1 << 20;

/* An image file as the sender knows it. */
struct announced_image {
    char name[MAX_NAME_BYTES];
    ino_t inode;
    off_t size;
};

struct broker {
    struct agent agent;
    union node_address target;
    int sender;      /* the socket for orders; -1: the sender has not started */
    char *directory; /* of the images; NULL: no images yet */
    bool is_final;
    struct announced_image *images;
    uint32_t image_count;
};

/* Waits for as long as the sender needs. Exits if the sender has exited. */
static void send_order(const struct broker *broker, struct order order, int fd) {
    order.has_file = fd >= 0;
    while (send_with_fd(broker->sender, &order, sizeof order, fd) != 0)
        if (errno != ETIMEDOUT) exit(1);
}

/* Once the sender runs, only the sender writes to the agent, so that frames cannot interleave. */
static _Noreturn void exit_with_error(struct broker *broker) {
    struct order order = {.kind = ORDER_FAIL};
    snprintf(order.text, sizeof order.text, "%s", failure());
    if (broker->sender < 0) {
        agent_send_final(&broker->agent, FRAME_FATAL, failure());
    } else {
        send_order(broker, order, -1);
        poll(&(struct pollfd){.fd = broker->sender}, 1, STARTUP_TIMEOUT_MS);
    }
    exit(1);
}

/* Passes a file that open(2) has just returned, and closes the file. */
static void pass_file(struct broker *broker, struct order order, int fd, const char *name) {
    if (fd < 0) {
        fail("cannot open %s: %m", name);
        exit_with_error(broker);
    }
    send_order(broker, order, fd);
    close(fd);
}

/* Answers the sender's request for a connection. Exits if the sender has exited. */
static void pass_socket(const struct broker *broker) {
    char request;
    if (read(broker->sender, &request, sizeof request) != sizeof request) exit(0);
    int fd = socket(broker->target.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        tune_socket(fd);
        set_buffer_size(fd, SO_SNDBUFFORCE, SO_SNDBUF, SEND_BUFFER_BYTES);
    }
    const int error = start_connect(fd, &broker->target);
    send_order(broker, (struct order){.kind = ORDER_SOCKET, .number = (uint32_t)error}, error == 0 ? fd : -1);
    if (fd >= 0) close(fd);
}

/* ---- images ---- */

static bool has_suffix(const char *name, const char *suffix) {
    size_t length = strlen(name), tail = strlen(suffix);
    return length >= tail && strcmp(name + length - tail, suffix) == 0;
}

/*
 * During the dump, only the append-only page images may be sent. Afterwards every file except the logs is
 * sent.
 */
static bool is_sendable(const char *name, bool is_final) {
    if (strlen(name) >= MAX_NAME_BYTES) return false;
    if (is_final) return !has_suffix(name, ".log");
    return strncmp(name, "pages-", 6) == 0 && has_suffix(name, ".img");
}

static struct announced_image *find_or_add_image(struct broker *broker, const char *name) {
    for (uint32_t i = 0; i < broker->image_count; i++)
        if (strcmp(broker->images[i].name, name) == 0) return &broker->images[i];
    broker->images = realloc(broker->images, (broker->image_count + 1) * sizeof *broker->images);
    if (broker->images == NULL) kill_self();
    struct announced_image *image = &broker->images[broker->image_count++];
    *image = (struct announced_image){.size = -1};
    strcpy(image->name, name);
    return image;
}

/* Tells the sender about a file that is new, replaced or grown. */
static void announce_image(struct broker *broker, int directory, const char *name,
                           const struct stat *status) {
    struct announced_image *image = find_or_add_image(broker, name);
    struct order order = {
        .kind = ORDER_IMAGE, .number = (uint32_t)(image - broker->images), .size = (uint64_t)status->st_size};
    strcpy(order.text, name);
    if (image->size < 0 || image->inode != status->st_ino)
        pass_file(broker, order, openat(directory, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC),
                  name);
    else if (image->size != status->st_size) send_order(broker, order, -1);
    image->inode = status->st_ino;
    image->size = status->st_size;
}

static void scan_images(struct broker *broker) {
    struct stat status;
    DIR *directory = opendir(broker->directory);
    if (directory == NULL) return;
    for (struct dirent *entry; (entry = readdir(directory)) != NULL;)
        if (is_sendable(entry->d_name, broker->is_final) &&
            fstatat(dirfd(directory), entry->d_name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
            S_ISREG(status.st_mode))
            announce_image(broker, dirfd(directory), entry->d_name, &status);
    closedir(directory);
}

static bool is_scanning(const struct broker *broker) {
    return broker->directory != NULL && !broker->is_final;
}

/* ---- frames from the agent ---- */

static void handle_images(struct broker *broker, const struct frame *frame) {
    PagesImages *request = UNPACK(pages_images, frame);
    if (request == NULL) exit_with_error(broker);
    if (broker->directory == NULL || strcmp(broker->directory, request->directory) != 0) {
        free(broker->directory);
        broker->directory = strdup(request->directory);
        if (broker->directory == NULL) kill_self();
        broker->is_final = false;
        broker->image_count = 0;
        send_order(broker, (struct order){.kind = ORDER_BEGIN_IMAGES}, -1);
    }
    if (request->is_final && !broker->is_final) {
        broker->is_final = true;
        scan_images(broker);
        send_order(broker, (struct order){.kind = ORDER_END_IMAGES}, -1);
    }
    free_control(request);
}

static void pass_memory_file(struct broker *broker, struct order order,
                             const struct process_handle *process) {
    const char *name = order.kind == ORDER_MEMORY ? "mem" : "pagemap";
    int fd = open_process_memory(process, name, O_RDONLY);
    if (fd < 0) exit_with_error(broker);
    pass_file(broker, order, fd, name);
}

static void pass_memory(struct broker *broker, const MemorySource *source) {
    struct process_handle process;
    if (!open_process(&process,
                      (struct process_ref){(pid_t)source->outer_pid, source->start_ticks, source->uid}))
        exit_with_error(broker);
    pass_memory_file(broker, (struct order){.kind = ORDER_PAGEMAP, .number = source->pid}, &process);
    pass_memory_file(broker, (struct order){.kind = ORDER_MEMORY, .number = source->pid}, &process);
    close_process(&process);
}

static void handle_memory(struct broker *broker, const struct frame *frame) {
    PagesMemory *request = UNPACK(pages_memory, frame);
    if (request == NULL) exit_with_error(broker);
    for (size_t i = 0; i < request->n_processes; i++) pass_memory(broker, request->processes[i]);
    for (size_t i = 0; i < request->n_saved; i++) {
        const SavedMemory *saved = request->saved[i];
        pass_file(broker, (struct order){.kind = ORDER_SAVED_MEMORY, .number = saved->pid},
                  open(saved->path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC), saved->path);
    }
    send_order(broker, (struct order){.kind = ORDER_OPENED}, -1);
    free_control(request);
}

/*
 * CAP_SYS_PTRACE and CAP_DAC_READ_SEARCH open a user's memory, and CAP_NET_ADMIN enlarges the send buffer.
 * Without CAP_KILL, the kernel would not deliver the sender's parent-death signal.
 */
static bool confine_broker(void) {
    /* clang-format off */
    static const struct syscall_rule RULES[] = {
        /* The sockets of the agent and the sender. */
        ALLOW(accept4), ALLOW_IF_BOTH(getsockopt, 1, SOL_SOCKET, 2, SO_PEERCRED), ALLOW(recvfrom), ALLOW(sendmsg),
        /* The images and the memory. */
        ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY), ALLOW(newfstatat), ALLOW(getdents64),
        ALLOW(pidfd_open),
        /* The data connection. */
        ALLOW_IF(socket, 0, AF_INET), ALLOW_IF(socket, 0, AF_INET6), ALLOW(connect), ALLOW_TUNE_SOCKET,
        ALLOW_SET_OPTION(SOL_SOCKET, SO_SNDBUFFORCE), ALLOW_SET_OPTION(SOL_SOCKET, SO_SNDBUF),
    };
    /* clang-format on */
    if (!keep_capabilities(1ULL << CAP_SYS_PTRACE | 1ULL << CAP_DAC_READ_SEARCH | 1ULL << CAP_NET_ADMIN |
                           1ULL << CAP_KILL))
        return fail("cannot drop the broker's capabilities: %m");
    return ALLOW_ONLY_SYSCALLS(RULES);
}

static void start_sender(struct broker *broker, const struct frame *frame) {
    int ends[2];
    PagesConnect *request = UNPACK(pages_connect, frame);
    if (request == NULL) exit_with_error(broker);
    pid_t child = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (child == 0) run_sender(request->transport, ends[1], broker->agent.connection.fd);
    if (child < 0) {
        fail("cannot start the sender: %m");
        exit_with_error(broker);
    }
    prctl(PR_SET_NAME, BROKER_NAME);
    close(ends[1]);
    broker->sender = ends[0];
    if (!confine_broker()) exit_with_error(broker);
    const NodeAddress *target = request->transport->address; /* the sender reports an invalid address */
    if (target != NULL) parse_node_address(target->host, target->port, &broker->target);
    free_control(request);
}

static void handle_frame(void *context, const struct frame *frame) {
    struct broker *broker = context;
    if (frame->type == FRAME_SHUTDOWN) exit(0); /* the sender dies with its parent */
    if (broker->sender < 0) {
        if (frame->type == FRAME_CONNECT) start_sender(broker, frame);
        return;
    }
    if (frame->type == FRAME_REDIRECT) read_new_address(frame, &broker->target);
    if (frame->type == FRAME_IMAGES) handle_images(broker, frame);
    if (frame->type == FRAME_MEMORY) handle_memory(broker, frame);
}

/* The sender gets the connection before any order that results from the connection's frames. */
static void accept_agent(struct broker *broker) {
    int fd = accept_root(broker->agent.listener);
    if (fd < 0) return;
    connection_open(&broker->agent.connection, fd);
    broker->agent.ever_connected = true;
    if (broker->sender >= 0) send_order(broker, (struct order){.kind = ORDER_AGENT}, fd);
}

_Noreturn void serve_run(void) {
    static struct broker broker = {.sender = -1};
    agent_prepare(&broker.agent);
    for (long long deadline_ms = now_ms() + STARTUP_TIMEOUT_MS;;) {
        struct pollfd pollfds[AGENT_POLLS + 1] = {[AGENT_POLLS] = {.fd = broker.sender, .events = POLLIN}};
        agent_watch(&broker.agent, pollfds);
        poll(pollfds, AGENT_POLLS + 1, is_scanning(&broker) ? IMAGE_POLL_INTERVAL_MS : 500);
        if (pollfds[AGENT_POLLS].revents != 0) pass_socket(&broker);
        if (pollfds[0].revents != 0) accept_agent(&broker);
        if (pollfds[0].revents != 0 || pollfds[1].revents != 0)
            receive_frames(&broker.agent.connection, handle_frame, &broker);
        if (broker.sender < 0 && (now_ms() > deadline_ms || has_agent_disconnected(&broker.agent))) exit(0);
        if (is_scanning(&broker)) scan_images(&broker);
    }
}
