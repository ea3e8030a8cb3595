/*
 * `krg-pages serve`, which the agent (krgd) starts on the source node of a migration. It connects to
 * `krg-pages fetch` on the target node, sends CRIU's image files, and then sends the memory of the frozen
 * process tree as the target requests it. See docs/design/memory-transfer.md.
 */
#include "pages/serve.h"

#include "lib/clock.h"
#include "lib/errors.h"
#include "lib/text-files.h"
#include "pages/images.h"
#include "pages/serve-memory.h"
#include "transport/dialer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/*
 * The agent connects and sends CONNECT immediately after starting this program, so after STARTUP_TIMEOUT_MS
 * the agent is presumed dead. LINGER_TIMEOUT_MS limits the wait for SHUTDOWN after the transfer has
 * completed.
 */
static const long long STARTUP_TIMEOUT_MS = 10000, LINGER_TIMEOUT_MS = 600000;
/* Interval for scanning the image files while CRIU is writing them. */
static const long long IMAGE_POLL_INTERVAL_MS = 1;

/*
 * With a large send buffer, the two sides stall each other less when they share their CPUs with other
 * processes. The amount of page data in flight is limited separately, in serve-memory.c.
 */
static const int SEND_BUFFER_BYTES = 1 << 20;

enum { POLL_LINK = AGENT_POLLS, POLL_DIAL, POLLS };

struct serve {
    struct agent agent;
    const Transport *settings;
    struct dialer dialer;
    struct link link;
    struct images images;
    struct source source;
    bool welcome, opened, complete;
    uint8_t outcome;
    long long deadline_ms;
};

static _Noreturn void exit_with_error(struct serve *serve) {
    agent_send_final(&serve->agent, FRAME_FATAL, failure());
    exit(1);
}

static void handle_connect(struct serve *serve, const struct frame *frame) {
    if (serve->dialer.context != NULL) return;
    PagesConnect *request = UNPACK(pages_connect, frame); /* never freed: `settings` points into it */
    if (request == NULL) exit_with_error(serve);
    serve->settings = request->transport;
    if (!has_peer_name(serve->settings) || !dialer_init(&serve->dialer, serve->settings, PAGES_SERVICE))
        exit_with_error(serve);
    serve->deadline_ms = 0;
}

static void handle_images(struct serve *serve, const struct frame *frame) {
    PagesImages *request = UNPACK(pages_images, frame);
    if (request == NULL) exit_with_error(serve);
    if (serve->images.directory == NULL || strcmp(serve->images.directory, request->directory) != 0)
        images_begin(&serve->images, request->directory);
    if (request->is_final) images_end(&serve->images);
    free_control(request);
}

static void handle_memory(struct serve *serve, const struct frame *frame) {
    PagesMemory *request = UNPACK(pages_memory, frame);
    if (request == NULL) exit_with_error(serve);
    for (size_t i = 0; i < request->n_processes; i++) {
        const MemorySource *process = request->processes[i];
        if (!memory_open(source_memory(&serve->source, process->pid), process->outer_pid))
            exit_with_error(serve);
    }
    serve->opened = true;
    agent_queue(&serve->agent, FRAME_OPENED, NULL);
    free_control(request);
}

static void handle_frame(void *context, const struct frame *frame) {
    struct serve *serve = context;
    if (frame->type == FRAME_CONNECT) handle_connect(serve, frame);
    if (frame->type == FRAME_REDIRECT) read_new_address(frame, &serve->dialer.address);
    if (frame->type == FRAME_IMAGES) handle_images(serve, frame);
    if (frame->type == FRAME_MEMORY) handle_memory(serve, frame);
    if (frame->type == FRAME_SHUTDOWN) exit(0);
}

static void report_complete(struct serve *serve) {
    const struct source *source = &serve->source;
    ServeStats *stats =
        CONTROL(serve_stats, .served_bytes = source->served_bytes, .sent_bytes = serve->link.sent_bytes,
                .absent_pages = source->absent_pages, .duplicate_pages = source->duplicate_pages,
                .literal_pages = source->literal_pages,
                .ms = (uint64_t)(source->first_ms == 0 ? 0 : source->last_ms - source->first_ms));
    uint64_t bytes = KRG_PAGE_BYTES * (source->duplicate_pages + source->literal_pages);
    agent_queue(&serve->agent, FRAME_COMPLETE,
                CONTROL(pages_complete, .is_abandoned = serve->outcome != 0, .bytes = bytes, .stats = stats));
}

static void report_state(struct serve *serve) {
    if (serve->welcome) agent_queue(&serve->agent, FRAME_CONNECTED, NULL);
    else if (serve->link.close_reason != NULL)
        agent_queue_text(&serve->agent, FRAME_DISCONNECTED, serve->link.close_reason);
    if (serve->opened) agent_queue(&serve->agent, FRAME_OPENED, NULL);
    if (serve->complete) report_complete(serve);
}

static bool handle_message(void *context, const struct message *message, const unsigned char *payload) {
    struct serve *serve = context;
    switch (message->type) {
    case MESSAGE_WELCOME:
        serve->welcome = true;
        images_rewind(&serve->images, message->index == 1);
        source_reset(&serve->source);
        agent_queue(&serve->agent, FRAME_CONNECTED, NULL);
        return true;
    case MESSAGE_REQUEST:
        source_request(&serve->source, message->image_pid, (const struct wire_range *)(const void *)payload,
                       message->size / sizeof(struct wire_range));
        return true;
    case MESSAGE_URGENT:
        source_request_urgent(&serve->source, message->image_pid, message->address);
        return true;
    case MESSAGE_ACK: source_acknowledge(&serve->source, message->length); return true;
    case MESSAGE_COMPLETE:
        serve->outcome = (uint8_t)message->index;
        serve->complete = true;
        serve->deadline_ms = now_ms() + LINGER_TIMEOUT_MS;
        report_complete(serve);
        return true;
    default: return true;
    }
}

static void handle_link_lost(struct serve *serve) {
    serve->welcome = false;
    if (!serve->complete) agent_queue_text(&serve->agent, FRAME_DISCONNECTED, serve->link.close_reason);
}

static void fill_and_send(struct serve *serve) {
    /*
     * Send while the socket accepts data, but only a few messages, so that the target's requests are read in
     * between.
     */
    for (int round = 0; round < 4 && serve->welcome; round++) {
        if (can_fill_outbox(&serve->link) && !serve->complete) {
            int filled = images_fill(&serve->images, &serve->link);
            if (filled == 0) filled = source_fill(&serve->source, &serve->link);
            if (filled < 0) exit_with_error(serve);
        }
        if (!link_send(&serve->link)) return handle_link_lost(serve);
        if (!is_outbox_free(&serve->link) || serve->link.flushing) return;
    }
}

static bool has_work(struct serve *serve) {
    if (!serve->welcome || serve->complete) return false;
    if (source_has_work(&serve->source)) return true;
    for (uint32_t i = 0; i < serve->images.count; i++)
        if (!serve->images.files[i].started || serve->images.files[i].sent < serve->images.files[i].size)
            return true;
    return serve->images.dump_finished && !serve->images.end_sent;
}

static bool is_dialing(const struct serve *serve) {
    return serve->dialer.context != NULL && !serve->complete && !is_linked(&serve->link);
}

/* Advances the connection attempt. On a new connection, presents the token. */
static void dial(struct serve *serve) {
    struct secure_socket connection;
    if (!dialer_advance(&serve->dialer, &connection)) {
        const char *error = dialer_new_error(&serve->dialer);
        if (error != NULL) agent_queue_text(&serve->agent, FRAME_DISCONNECTED, error);
        return;
    }
    set_buffer_size(connection.fd, SO_SNDBUFFORCE, SO_SNDBUF, SEND_BUFFER_BYTES);
    link_open(&serve->link, connection.session, connection.fd);
    link_queue_control(&serve->link, &(struct message){.type = MESSAGE_HELLO, .size = TOKEN_BYTES},
                       serve->settings->token.data);
    if (!link_send(&serve->link)) handle_link_lost(serve);
}

static int poll_timeout_ms(const struct serve *serve) {
    if (serve->welcome && serve->images.directory != NULL && !serve->images.dump_finished)
        return (int)IMAGE_POLL_INTERVAL_MS;
    return is_dialing(serve) ? dialer_timeout_ms(&serve->dialer) : 500;
}

static void wait_for_events(struct serve *serve, struct pollfd *pollfds) {
    agent_watch(&serve->agent, pollfds);
    short events = is_linked(&serve->link) ? link_events(&serve->link) : 0;
    if (has_work(serve)) events |= POLLOUT;
    pollfds[POLL_LINK] = (struct pollfd){.fd = serve->link.fd, .events = events};
    pollfds[POLL_DIAL] = is_dialing(serve) ? serve->dialer.wanted : (struct pollfd){.fd = -1};
    poll(pollfds, POLLS, poll_timeout_ms(serve));
}

static void handle_events(struct serve *serve, const struct pollfd *pollfds) {
    static const struct link_handlers HANDLERS = {.message = handle_message};
    long long now = now_ms();
    int received;
    if (agent_receive(&serve->agent, pollfds, handle_frame, serve)) report_state(serve);
    if (serve->deadline_ms != 0 && now > serve->deadline_ms) exit(0);
    if (serve->dialer.context == NULL && has_agent_disconnected(&serve->agent)) exit(0);
    if (is_dialing(serve)) dial(serve);
    while ((received = is_linked(&serve->link) ? link_receive(&serve->link, &HANDLERS, serve) : 0) > 0)
        continue;
    if (received < 0 || !link_tick(&serve->link, now)) handle_link_lost(serve);
    if (!serve->images.dump_finished) images_scan(&serve->images);
    fill_and_send(serve);
    agent_flush(&serve->agent);
}

_Noreturn void serve_run(void) {
    static struct serve serve;
    agent_prepare(&serve.agent);
    serve.link.fd = -1;
    serve.deadline_ms = now_ms() + STARTUP_TIMEOUT_MS;
    source_prepare(&serve.source);
    if (getenv("KRG_NO_PAGEMAP_SCAN") != NULL) memory_disable_scan();
    for (;;) {
        struct pollfd pollfds[POLLS];
        wait_for_events(&serve, pollfds);
        handle_events(&serve, pollfds);
    }
}
