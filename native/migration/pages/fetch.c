/*
 * `krg-pages fetch`, which the agent (krgd) starts on the target node of a migration. It receives CRIU's
 * image files from `krg-pages serve` on the source node, and then installs the memory of the restored process
 * tree (the guest) through userfaultfd. If the agent sets a quota (a limit on the images' total size), the
 * images are only stored and not restored, so no memory follows.
 *
 * After LISTEN, this process is confined, and a broker (fetch-broker.c) does the little that needs root.
 *
 * The guest must never run with zeros in place of missing pages: if this process fails, the guard (guard.c)
 * kills the guest. See docs/design/memory-transfer.md.
 */
#include "migration/pages/fetch.h"

#include "base/privileges/syscall-filter.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "migration/pages/address-space.h"
#include "migration/pages/fetch-broker.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>

/*
 * The agent connects and sends LISTEN immediately after starting this program, so after STARTUP_TIMEOUT_MS
 * the agent is presumed dead. LINGER_TIMEOUT_MS limits the wait for SHUTDOWN after the transfer has
 * completed.
 */
static const long long STARTUP_TIMEOUT_MS = 10000, LINGER_TIMEOUT_MS = 600000, PROGRESS_INTERVAL_MS = 250,
                       LIVENESS_INTERVAL_MS = 500;
static const int POLL_ERROR_DELAY_MS = 20;

enum { POLL_LINK = AGENT_POLLS, POLL_ACCEPTOR, POLL_CRIU, POLL_SPACES = POLL_CRIU + CRIU_POLLS };

static bool handle_message(void *context, const struct message *message, const unsigned char *payload) {
    struct fetch *fetch = context;
    switch (message->type) {
    case MESSAGE_FILE:
        if (!store_write(&fetch->store, message, payload)) fetch_abort(fetch, failure());
        return true;
    case MESSAGE_END_IMAGES:
        if (fetch->store.complete) return true; /* repetitions must not keep the agent busy */
        store_end(&fetch->store);
        if (fetch->store.quota_bytes != 0) /* with a quota, the images are only stored; no memory follows */
            fetch->fill_allowed = fetch->ranges_known = true;
        fetch_handle_frame(fetch, &(struct frame){.type = FRAME_IMAGES_RECEIVED});
        return true;
    case MESSAGE_CHUNK: return decoder_begin(&fetch->decoder, message, payload);
    case MESSAGE_GAP:
        if ((message->address | message->length) % KRG_PAGE_BYTES != 0) return false;
        mark_absent(&fetch->spaces, message->image_pid, message->address, message->length);
        return true;
    default: return true;
    }
}

/*
 * Queues an acknowledgment if one is due and no other message waits. Acknowledgments are cumulative, so a
 * source that does not read them cannot make the queue grow.
 */
static void acknowledge_chunks(struct fetch *fetch) {
    if (fetch->installed_bytes - fetch->acked_bytes < ACK_INTERVAL_BYTES || fetch->link.control.length > 0)
        return;
    fetch->acked_bytes = fetch->installed_bytes;
    link_queue_control(&fetch->link, &(struct message){.type = MESSAGE_ACK, .length = fetch->acked_bytes},
                       NULL);
}

static bool handle_chunk_data(void *context, void **into, size_t *size) {
    struct fetch *fetch = context;
    if (decoder_next_literal(&fetch->decoder, into, size)) return true;
    if (!decoder_install(&fetch->decoder, &fetch->spaces)) fetch_abort(fetch, failure());
    fetch->installed_bytes += fetch->decoder.chunk.length;
    acknowledge_chunks(fetch);
    return false;
}

static void handle_new_link(struct fetch *fetch) {
    struct message welcome = {.type = MESSAGE_WELCOME, .index = fetch->store.complete};
    struct message complete = {.type = MESSAGE_COMPLETE, .index = fetch->outcome};
    window_reset(&fetch->decoder.window);
    fetch->missing_requested = fetch->urgent_resent = false;
    fetch->installed_bytes = fetch->acked_bytes = 0;
    link_queue_control(&fetch->link, &welcome, NULL);
    if (fetch->complete) link_queue_control(&fetch->link, &complete, NULL);
    agent_queue(&fetch->agent, FRAME_CONNECTED, NULL);
}

static void handle_link_lost(struct fetch *fetch) {
    if (fetch->store.quota_bytes != 0 && !fetch->complete) fetch_abort(fetch, "connection lost");
    if (!fetch->complete) agent_queue_text(&fetch->agent, FRAME_DISCONNECTED, fetch->link.close_reason);
}

/* The first message of `krg-pages serve`, which has already proved in the TLS handshake that it knows the
 * token. */
struct greeting {
    struct message header;
    unsigned char token[TOKEN_BYTES];
};
_Static_assert(sizeof(struct greeting) == sizeof(struct message) + TOKEN_BYTES, "no padding");
_Static_assert(sizeof(struct greeting) <= MAX_GREETING_BYTES, "the acceptor can store the greeting");

static bool is_valid_greeting(const struct greeting *greeting, const unsigned char *token) {
    const struct message *header = &greeting->header;
    return header->type == MESSAGE_HELLO && header->version == PROTOCOL_VERSION &&
           header->size == TOKEN_BYTES && CRYPTO_memcmp(greeting->token, token, TOKEN_BYTES) == 0;
}

static void accept_links(struct fetch *fetch) {
    struct secure_socket connection;
    struct greeting greeting;
    while (acceptor_next(&fetch->acceptor, &connection, &greeting, sizeof greeting)) {
        if (!is_valid_greeting(&greeting, fetch->settings->token.data)) {
            reject_connection(&connection);
            continue;
        }
        broker_widen_receive_window(connection.fd);
        link_open(&fetch->link, connection.session, connection.fd);
        handle_new_link(fetch);
    }
}

static void work_on_link(struct fetch *fetch, const struct pollfd *pollfds, long long now) {
    static const struct link_handlers HANDLERS = {.message = handle_message, .tail = handle_chunk_data};
    if (pollfds[POLL_ACCEPTOR].revents != 0) accept_links(fetch);
    if (!is_linked(&fetch->link)) return;
    /* Handle only a few messages, so that page faults are not delayed. */
    int received = 1;
    for (int i = 0; i < 4 && received > 0; i++) received = link_receive(&fetch->link, &HANDLERS, fetch);
    if (received < 0) return handle_link_lost(fetch);
    link_update_low_water(&fetch->link);
    if (!link_tick(&fetch->link, now)) handle_link_lost(fetch);
}

static void work_on_spaces(struct fetch *fetch, const struct pollfd *pollfds, long long now) {
    bool check = now - fetch->check_ms >= LIVENESS_INTERVAL_MS;
    if (check) fetch->check_ms = now;
    criu_work(&fetch->criu, &pollfds[POLL_CRIU], &fetch->spaces);
    if (fetch->criu.finished) fetch->fill_allowed = true;
    fetch->guard->armed = fetch->criu.connected && !fetch->complete;
    if (fetch->criu.has_failed) fetch_abort(fetch, failure());
    for (int i = 0; i < fetch->spaces.count; i++) {
        struct space *space = fetch->spaces.items[i];
        space_read_events(&fetch->spaces, space);
        if (check) space_check_state(&fetch->spaces, space);
        fetch_resolve_faults(fetch, space);
    }
    if (fetch->fill_allowed) spaces_remove_exited(&fetch->spaces);
}

static void check_complete(struct fetch *fetch) {
    int alive = 0;
    if (fetch->complete || !fetch->fill_allowed || !fetch->ranges_known) return;
    for (int i = 0; i < fetch->spaces.count; i++) {
        struct space *space = fetch->spaces.items[i];
        if (space->missing.bytes > 0 && space->uffd < 0)
            fetch_abort(fetch, "CRIU provided no userfaultfd for a process with missing pages");
        if (space->missing.bytes > 0 || space->deferred_count > 0) return;
        alive += !space->exited;
    }
    fetch->outcome = alive == 0 && (fetch->spaces.count > 0 || fetch->spaces.removed_count > 0);
    fetch->complete = true;
    fetch->guard->armed = false;
    spaces_release(&fetch->spaces);
    fetch->deadline_ms = now_ms() + LINGER_TIMEOUT_MS;
    link_queue_control(&fetch->link, &(struct message){.type = MESSAGE_COMPLETE, .index = fetch->outcome},
                       NULL);
    fetch_report_complete(fetch);
}

static bool has_pending_events(const struct fetch *fetch) {
    for (int i = 0; i < fetch->spaces.count; i++)
        if (fetch->spaces.items[i]->pending_count > 0 || fetch->spaces.items[i]->deferred_count > 0)
            return true;
    return false;
}

/* Blocks until an event or a timeout. The returned poll(2) results are valid until the next call. */
static const struct pollfd *wait_for_events(struct fetch *fetch) {
    static struct pollfd *pollfds;
    static int capacity;
    int count = POLL_SPACES + fetch->spaces.count;
    if (count > capacity) {
        capacity = count + 16;
        pollfds = realloc(pollfds, (size_t)capacity * sizeof *pollfds);
        if (pollfds == NULL) kill_self();
    }
    agent_watch(&fetch->agent, pollfds);
    pollfds[POLL_LINK] = (struct pollfd){.fd = fetch->link.fd,
                                         .events = is_linked(&fetch->link) ? link_events(&fetch->link) : 0};
    pollfds[POLL_ACCEPTOR] = (struct pollfd){.fd = fetch->acceptor.ready_fd, .events = POLLIN};
    criu_watch(&fetch->criu, &pollfds[POLL_CRIU]);
    for (int i = 0; i < fetch->spaces.count; i++)
        pollfds[POLL_SPACES + i] = (struct pollfd){.fd = fetch->spaces.items[i]->uffd, .events = POLLIN};
    if (poll(pollfds, (nfds_t)count,
             fetch->link.may_have_input  ? 0
             : has_pending_events(fetch) ? 1
                                         : 500) < 0 &&
        errno != EINTR)
        poll(NULL, 0, POLL_ERROR_DELAY_MS); /* avoid spinning on a lasting error, such as too many entries */
    return pollfds;
}

static void handle_events(struct fetch *fetch, const struct pollfd *pollfds) {
    long long now = now_ms();
    if (agent_receive(&fetch->agent, pollfds, fetch_handle_frame, fetch)) fetch_report_state(fetch);
    if (fetch->deadline_ms != 0 && now > fetch->deadline_ms) exit(0);
    if (fetch->acceptor.ready_fd < 0 && has_agent_disconnected(&fetch->agent)) exit(0);
    if (fetch->shutdown_requested && fetch->criu.connection < 0) exit(0);
    work_on_spaces(fetch, pollfds, now);
    work_on_link(fetch, pollfds, now);
    fetch_send_requests(fetch);
    check_complete(fetch);
    if (!link_send(&fetch->link)) handle_link_lost(fetch);
    acknowledge_chunks(fetch);
    if (fetch->fill_allowed && !fetch->complete && now - fetch->progress_ms >= PROGRESS_INTERVAL_MS) {
        fetch->progress_ms = now;
        fetch_report_progress(fetch);
    }
    agent_flush(&fetch->agent);
}

/*
 * Caps this process's memory, which the OOM killer spares. A malicious source controls how far the missing
 * ranges are split, and how many requests for faulted pages wait. The guest's pages do not count.
 */
static void limit_memory(void) {
    static const struct rlimit LIMIT = {512 << 20, 512 << 20};
    setrlimit(RLIMIT_DATA, &LIMIT);
}

_Noreturn void fetch_run(const char *id) {
    static struct fetch fetch;
    limit_memory();
    fetch.id = id;
    agent_prepare(&fetch.agent);
    fetch.guard = guard_prepare();
    fetch.link.fd = fetch.acceptor.ready_fd = fetch.store.file = fetch.criu.listener = fetch.criu.connection =
        -1;
    fetch.deadline_ms = now_ms() + STARTUP_TIMEOUT_MS;
    window_prepare(&fetch.decoder.window);
    for (;;) handle_events(&fetch, wait_for_events(&fetch));
}

/* ---- frames from and to the agent; an invalid payload is fatal, and an unknown type is ignored ---- */

_Noreturn void fetch_abort(struct fetch *fetch, const char *reason) {
    agent_send_final(&fetch->agent, FRAME_FATAL, reason);
    exit(1);
}

static void report_listening(struct fetch *fetch) {
    agent_queue(&fetch->agent, FRAME_LISTENING, NULL);
}

/* Opens everything that needs root, and starts the broker. Returns false after fail(). */
static bool open_resources(struct fetch *fetch, const char *path) {
    int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) return fail("cannot open %s: %m", path);
    return (fetch->store.quota_bytes != 0 || criu_listen(&fetch->criu, directory)) &&
           start_fetch_broker(directory, fetch->id, fetch->store.quota_bytes != 0) &&
           acceptor_open(&fetch->acceptor, fetch->settings, PAGES_SERVICE);
}

/* Splits into the guard and the worker, and returns in the worker. Returns false after fail(). */
static bool confine(struct fetch *fetch) {
    /* clang-format off */
    static const struct syscall_rule RULES[] = {
        /* The sockets of the agent, the broker, CRIU and krg-dispatch. */
        ALLOW(accept4), ALLOW(recvfrom), ALLOW(recvmsg), ALLOW(sendto), ALLOW(sendmsg),
        ALLOW_IF_BOTH(getsockopt, 1, SOL_SOCKET, 2, SO_PEERCRED), ALLOW_IF_BOTH(getsockopt, 1, SOL_SOCKET, 2, SO_PROTOCOL),
        /* The data connection. */
        ALLOW(epoll_ctl), ALLOW(timerfd_settime), ALLOW_TUNE_SOCKET, ALLOW_SET_OPTION(SOL_SOCKET, SO_RCVLOWAT),
        /* The images and the guest's memory. */
        ALLOW(pwrite64), ALLOW(fstatfs), ALLOW_IF(sched_setaffinity, 0, 0),
        ALLOW_IF(ioctl, 1, UFFDIO_COPY), ALLOW_IF(ioctl, 1, UFFDIO_ZEROPAGE), ALLOW_IF(ioctl, 1, UFFDIO_WAKE),
    };
    /* clang-format on */
    acceptor_start(&fetch->acceptor);
    return enter_empty_root(PAGES_UID) && guard_start(fetch->guard) && ALLOW_ONLY_SYSCALLS(RULES);
}

static void handle_listen(struct fetch *fetch, const struct frame *frame) {
    if (fetch->acceptor.ready_fd >= 0) return report_listening(fetch);
    PagesListen *request = UNPACK(pages_listen, frame); /* never freed: `settings` points into it */
    if (request == NULL) fetch_abort(fetch, failure());
    fetch->settings = request->transport;
    fetch->store.quota_bytes = request->quota_bytes;
    if (!open_resources(fetch, request->directory) || !confine(fetch)) fetch_abort(fetch, failure());
    fetch->deadline_ms = 0;
    report_listening(fetch);
}

static void handle_expect(struct fetch *fetch, const struct frame *frame) {
    /*
     * Ignore a repetition from a restarted agent, because some of the ranges may have been installed by now.
     */
    if (fetch->ranges_known) return;
    PagesExpect *request = UNPACK(pages_expect, frame);
    if (request == NULL) fetch_abort(fetch, failure());
    for (size_t i = 0; i < request->n_ranges; i++) {
        const MissingRange *range = request->ranges[i];
        if ((range->start | range->end) % KRG_PAGE_BYTES != 0 || range->start >= range->end)
            fetch_abort(fetch, "a missing range is empty or not aligned to pages");
        ranges_add(&spaces_find_or_add(&fetch->spaces, range->pid)->missing, range->start, range->end);
    }
    fetch->ranges_known = request->cgroup != NULL;
    if (fetch->ranges_known && !guard_set_cgroup(fetch->guard, request->cgroup))
        fetch_abort(fetch, failure());
    free_control(request);
}

void fetch_report_progress(struct fetch *fetch) {
    agent_queue(&fetch->agent, FRAME_PROGRESS,
                CONTROL(pages_progress, .missing_bytes = spaces_missing_bytes(&fetch->spaces),
                        .installed_bytes = fetch->spaces.filled_bytes, .faults = fetch->spaces.faults));
}

void fetch_report_complete(struct fetch *fetch) {
    agent_queue(
        &fetch->agent, FRAME_COMPLETE,
        CONTROL(pages_complete, .is_abandoned = fetch->outcome != 0, .bytes = fetch->spaces.filled_bytes));
}

static void report_images_received(struct fetch *fetch) {
    agent_queue(&fetch->agent, FRAME_IMAGES_RECEIVED, NULL);
}

void fetch_report_state(struct fetch *fetch) {
    if (fetch->acceptor.ready_fd >= 0) report_listening(fetch);
    if (is_linked(&fetch->link)) agent_queue(&fetch->agent, FRAME_CONNECTED, NULL);
    else if (fetch->link.close_reason != NULL)
        agent_queue_text(&fetch->agent, FRAME_DISCONNECTED, fetch->link.close_reason);
    if (fetch->store.complete) report_images_received(fetch);
    if (fetch->complete) fetch_report_complete(fetch);
}

void fetch_handle_frame(void *context, const struct frame *frame) {
    struct fetch *fetch = context;
    switch (frame->type) {
    case FRAME_LISTEN: handle_listen(fetch, frame); break;
    case FRAME_EXPECT: handle_expect(fetch, frame); break;
    case FRAME_BEGIN_FILL: fetch->fill_allowed = true; break;
    case FRAME_PROGRESS: fetch_report_progress(fetch); break;
    case FRAME_IMAGES_RECEIVED: report_images_received(fetch); break;
    case FRAME_SHUTDOWN:
        if (!fetch->complete) exit(1);
        fetch->shutdown_requested = true;
        break;
    default: break;
    }
}

/* ---- requests to the source for missing ranges and faulted pages ---- */

enum { RANGES_PER_MESSAGE = MAX_PAYLOAD_BYTES / sizeof(struct wire_range) };

static void request_missing(struct fetch *fetch, const struct space *space) {
    static struct wire_range batch[RANGES_PER_MESSAGE];
    for (size_t from = 0; from < space->missing.count;) {
        uint32_t count = 0;
        for (; count < RANGES_PER_MESSAGE && from < space->missing.count; count++, from++) {
            const struct range *range = &space->missing.items[from];
            batch[count] = (struct wire_range){range->source, range->source + (range->end - range->start)};
        }
        struct message message = {
            .type = MESSAGE_REQUEST, .image_pid = space->image_pid, .size = count * (uint32_t)sizeof *batch};
        link_queue_control(&fetch->link, &message, batch);
    }
}

static void request_urgent(struct fetch *fetch, uint32_t image_pid, uint64_t source) {
    struct message message = {
        .type = MESSAGE_URGENT, .image_pid = image_pid, .address = source, .length = KRG_PAGE_BYTES};
    link_queue_control(&fetch->link, &message, NULL);
}

void fetch_send_requests(struct fetch *fetch) {
    if (is_linked(&fetch->link) && fetch->fill_allowed && fetch->ranges_known && !fetch->missing_requested) {
        fetch->missing_requested = true;
        for (int i = 0; i < fetch->spaces.count; i++) request_missing(fetch, fetch->spaces.items[i]);
    }
    if (!is_linked(&fetch->link) || fetch->urgent_resent) return;
    fetch->urgent_resent = true;
    unsigned count = fetch->urgent_count < MAX_URGENT_HISTORY ? fetch->urgent_count : MAX_URGENT_HISTORY;
    for (unsigned i = 0; i < count; i++)
        if (spaces_is_missing(&fetch->spaces, fetch->urgent_history[i].image_pid,
                              fetch->urgent_history[i].source))
            request_urgent(fetch, fetch->urgent_history[i].image_pid, fetch->urgent_history[i].source);
}

/*
 * Returns whether the oldest entry of `urgent_history` may be replaced. A request must never be forgotten:
 * during the restore, no background transfer would deliver its page.
 */
static bool may_request_urgent(const struct fetch *fetch) {
    const struct urgent_request *oldest = &fetch->urgent_history[fetch->urgent_count % MAX_URGENT_HISTORY];
    return fetch->urgent_count < MAX_URGENT_HISTORY ||
           !spaces_is_missing(&fetch->spaces, oldest->image_pid, oldest->source);
}

void fetch_resolve_faults(struct fetch *fetch, struct space *space) {
    int pending = 0;
    bool may_request = true;
    if (space->deferred_count > 0) return;
    for (int i = 0; i < space->pending_count; i++) {
        uint64_t page = space->pending_faults[i];
        const struct range *range = ranges_find(&space->missing, page);
        if (range == NULL) {
            if (!install_zero_page(space, page)) space->pending_faults[pending++] = page;
            if (space->exited) return;
            continue;
        }
        may_request = may_request && may_request_urgent(fetch);
        if (!may_request) {
            space->pending_faults[pending++] = page;
            continue;
        }
        uint64_t source = range->source + (page - range->start);
        fetch->urgent_history[fetch->urgent_count++ % MAX_URGENT_HISTORY] =
            (struct urgent_request){space->image_pid, source};
        request_urgent(fetch, space->image_pid, source);
    }
    space->pending_count = pending;
}
