/*
 * Part of krg-procfs: receives the kernel's FUSE requests, and answers READ requests even while another
 * request waits for the agent.
 *
 * Any user can map a file of the mount, and cause a page fault while holding a kernel lock, for example by
 * listing /proc into the mapping. If that fault waited for the agent, and the agent for the lock, the user
 * could stall the agent. A page fault causes only a READ request, so READ must never wait for the agent.
 */
#include "commands/procfs/procfs.h"

#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/queue.h>
#include <unistd.h>

enum { REQUEST_BYTES = 65536 }; /* the kernel requires at least two pages */

struct request {
    STAILQ_ENTRY(request) link;
    struct fuse_in_header header;
    char payload[]; /* ends with NUL */
};

/* A thread is blocked for each deferred request, so the limits on threads bound this queue. */
static STAILQ_HEAD(, request) deferred = STAILQ_HEAD_INITIALIZER(deferred);
static int device;
static request_handler *handler;
static bool is_reading;

bool is_serving_read(void) {
    return is_reading;
}

static void defer_request(const struct fuse_in_header *header, size_t payload_bytes) {
    struct request *request = malloc(sizeof *request + payload_bytes + 1);
    if (request == NULL) die(EXIT_REFUSED, "out of memory");
    request->header = *header;
    *(char *)mempcpy(request->payload, header + 1, payload_bytes) = '\0';
    STAILQ_INSERT_TAIL(&deferred, request, link);
}

/* Receives at most one request. Answers a READ immediately, and defers the other requests. */
static void receive_request(void) {
    static _Alignas(8) char bytes[REQUEST_BYTES];
    const struct fuse_in_header *header = (const void *)bytes;
    const ssize_t count = read(device, bytes, sizeof bytes);
    if (count < 0 && errno == ENODEV) exit(0); /* unmounted in all namespaces */
    if (count < 0 && (errno == EINTR || errno == ENOENT || errno == EAGAIN)) return;
    if (count < (ssize_t)sizeof *header) die(EXIT_REFUSED, "cannot read from /dev/fuse: %m");
    switch (header->opcode) {
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT: return; /* the server keeps no state per inode, and no request takes long */
    case FUSE_READ:
    case FUSE_RELEASE: /* A deferred release would occupy one of the background slots that READ needs. */
    case FUSE_RELEASEDIR:
        is_reading = true;
        handler(device, header, header + 1);
        is_reading = false;
        return;
    default: defer_request(header, (size_t)count - sizeof *header);
    }
}

_Noreturn void serve_requests(int fuse_device, request_handler *handle) {
    device = fuse_device;
    handler = handle;
    for (;;) {
        while (STAILQ_EMPTY(&deferred)) receive_request();
        struct request *request = STAILQ_FIRST(&deferred);
        STAILQ_REMOVE_HEAD(&deferred, link);
        handler(device, &request->header, request->payload);
        free(request);
    }
}

struct blocking_work {
    void (*run)(void *context);
    void *context;
    int done_event;
};

static void *run_in_thread(void *argument) {
    const struct blocking_work *work = argument;
    work->run(work->context);
    eventfd_write(work->done_event, 1);
    return NULL;
}

static void receive_until_readable(int event) {
    struct pollfd inputs[] = {{.fd = event, .events = POLLIN}, {.fd = device, .events = POLLIN}};
    fcntl(device, F_SETFL, O_NONBLOCK); /* the kernel withdraws the request of a killed process */
    while (poll(inputs, 2, -1) < 0 || inputs[0].revents == 0) receive_request();
    fcntl(device, F_SETFL, 0);
}

void run_while_serving_reads(void (*run)(void *context), void *context) {
    struct blocking_work work = {run, context, eventfd(0, EFD_CLOEXEC)};
    pthread_t thread;
    if (work.done_event < 0) return;
    if (pthread_create(&thread, NULL, run_in_thread, &work) == 0) {
        receive_until_readable(work.done_event);
        pthread_join(thread, NULL);
    }
    close(work.done_event);
}
