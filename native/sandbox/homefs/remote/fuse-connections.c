/* The FUSE connections of a sandbox, presented as a single /dev/fuse. See fuse-connections.h. */
#include "sandbox/homefs/remote/fuse-connections.h"

#include "base/io/passed-descriptor.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/remote/mounter.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* The kernel numbers each connection's requests from 0, and never reaches these bits. */
enum { INDEX_SHIFT = 52 };
static const uint64_t INDEX_MASK = (uint64_t)(MAX_CONNECTIONS - 1) << INDEX_SHIFT;

static struct {
    _Atomic uint32_t count;
    int devices[MAX_CONNECTIONS];
} *connections; /* shared memory; outlives a killed worker process */
static int mounter;

/* Entry 0 is the mounter, and entry N + 1 is connection N. */
static struct pollfd polled[MAX_CONNECTIONS + 1];
static uint32_t polled_count, next_polled;

void init_fuse_connections(int device, int mounter_socket) {
    connections = allocate_shared(sizeof *connections, true);
    connections->devices[0] = device;
    connections->count = 1;
    mounter = mounter_socket;
}

size_t list_connection_descriptors(int *into, size_t count) {
    into[count++] = mounter;
    for (uint32_t i = 0; i < connections->count; i++) into[count++] = connections->devices[i];
    return count;
}

static uint32_t connection_of(uint64_t unique) {
    return (uint32_t)((unique & INDEX_MASK) >> INDEX_SHIFT);
}

void reply_to_kernel(uint64_t kernel_unique, int error, const void *body, size_t size) {
    struct fuse_out_header head = {
        .len = (uint32_t)(sizeof head + size), .error = error, .unique = kernel_unique & ~INDEX_MASK};
    const struct iovec parts[] = {{&head, sizeof head}, {(void *)(uintptr_t)body, size}};
    if (writev(connections->devices[connection_of(kernel_unique)], parts, size > 0 ? 2 : 1) < 0) return;
}

bool notify_kernel(const struct fuse_out_header *notification) {
    bool is_accepted = false;
    /* The write also fails if the connection does not know the file. */
    for (uint32_t i = connections->count; i > 0; i--)
        is_accepted = write(connections->devices[i - 1], notification, notification->len) > 0;
    return is_accepted;
}

/* Never waits, because the mounter may itself be waiting for a reply that the calling thread delivers. */
static bool send_to_mounter(const struct mounter_message *message) {
    return send(mounter, message, sizeof *message, MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

/* One directory can be mounted in several places, and each place needs its own stub. */
static uint64_t stub_for(uint64_t directory, const char *name, uint64_t root) {
    uint64_t hash = 0xcbf29ce484222325ULL ^ directory << 32; /* FNV-1a */
    for (; *name != '\0'; name++) hash = (hash ^ (unsigned char)*name) * 0x100000001b3ULL;
    return STUB_BIT | ((hash ^ hash >> 32) * MAX_NODES & (STUB_BIT - 1)) | node_of_stub(root);
}

bool reply_after_mounting(const struct fuse_in_header *in, uint64_t kernel_unique,
                          const struct fuse_out_header *response) {
    struct mount_entry found;
    if (in->opcode != FUSE_LOOKUP || in->nodeid == FUSE_ROOT_ID || response->error != 0 ||
        response->len != sizeof *response + sizeof found)
        return false;
    memcpy(&found, response + 1, sizeof found);
    const struct mounter_message message = {
        .type = MOUNTER_MOUNT,
        .connection = connection_of(kernel_unique),
        .unique = kernel_unique,
        .directory = in->nodeid,
        .directory_generation = found.directory_generation,
        .device = found.device,
        .attributes = found.attributes,
        /* The attributes are never valid, so that any use of an uncovered stub fails with ESTALE. */
        .entry = {.nodeid = stub_for(in->nodeid, (const char *)(in + 1), found.entry.nodeid),
                  .generation = found.entry.generation,
                  .entry_valid = found.entry.entry_valid,
                  .attr = {.ino = found.entry.attr.ino, .mode = S_IFDIR, .nlink = 2}}};
    if (!send_to_mounter(&message)) reply_to_kernel(kernel_unique, -EIO, NULL, 0);
    return true;
}

void release_stub(uint64_t node) {
    if ((node & STUB_BIT) != 0)
        send_to_mounter(&(struct mounter_message){.type = MOUNTER_RELEASE, .entry.nodeid = node});
}

/* Returns false if the mounter has exited. */
static bool receive_from_mounter(void) {
    struct mounter_message message;
    int device;
    if (receive_with_fd(mounter, &message, sizeof message, &device) != 0) return false;
    if (message.type == MOUNTER_MOUNT) {
        reply_to_kernel(message.unique, (int)message.error, &message.entry,
                        message.error == 0 ? sizeof message.entry : 0);
        return true;
    }
    /* A killed worker may have lost a connection. */
    while (connections->count < message.connection) connections->devices[connections->count++] = -1;
    connections->devices[message.connection] = device;
    connections->count = message.connection + 1;
    return true;
}

/* Returns the index in `polled` of the next readable descriptor. The descriptors take turns. */
static uint32_t await_readable(void) {
    for (;;) {
        while (next_polled < polled_count)
            if (polled[next_polled++].revents != 0) return next_polled - 1;
        for (; polled_count <= connections->count; polled_count++)
            polled[polled_count] = (struct pollfd){
                .fd = polled_count == 0 ? mounter : connections->devices[polled_count - 1], .events = POLLIN};
        next_polled = poll(polled, polled_count, -1) > 0 ? 0 : polled_count;
    }
}

ssize_t read_kernel_request(struct fuse_in_header *in, size_t capacity) {
    uint32_t at;
    while ((at = await_readable()) == 0)
        /* Without the mounter, lookups would wait forever, so the sandbox ends. */
        if (!receive_from_mounter()) return errno = ENODEV, -1;
    ssize_t length = read(polled[at].fd, in, capacity);
    if (length <= 0) return length;
    uint64_t index = (uint64_t)(at - 1) << INDEX_SHIFT;
    in->unique |= index;
    if (in->opcode == FUSE_INTERRUPT) ((struct fuse_interrupt_in *)(void *)(in + 1))->unique |= index;
    return length;
}
