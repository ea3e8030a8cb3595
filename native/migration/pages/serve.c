/*
 * The sender of `krg-pages serve`, on the source node of a migration. It connects to `krg-pages fetch` on the
 * target node, sends CRIU's image files, and then sends the memory of the frozen process tree as the target
 * requests it. The sender is confined, and gets its files and sockets from the broker (serve-broker.c). See
 * docs/design/memory-transfer.md.
 */
#include "migration/pages/serve.h"

#include "base/agent/agent-connection.h"
#include "base/io/passed-descriptor.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "migration/pages/images.h"
#include "migration/pages/serve-memory.h"
#include "transport/connections/dialer.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* Limits the wait for SHUTDOWN after the transfer has completed. */
static const long long LINGER_TIMEOUT_MS = 600000;

/*
 * Limits the time spent on the target's messages before the broker's orders are read again. Otherwise a
 * target that never stops sending could block the broker.
 */
enum { RECEIVE_SLICE_MS = 10 };

enum { POLL_ORDERS, POLL_AGENT, POLL_LINK, POLL_DIAL, POLLS };

struct serve {
    struct agent agent; /* only written to */
    int orders;
    bool awaits_socket; /* has asked the broker for ORDER_SOCKET */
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

static void follow_order(struct serve *serve, const struct order *order, int fd) {
    switch (order->kind) {
    case ORDER_AGENT:
        connection_open(&serve->agent.connection, fd);
        report_state(serve);
        break;
    case ORDER_SOCKET:
        serve->awaits_socket = false;
        dialer_adopt_socket(&serve->dialer, fd, (int)order->number);
        break;
    case ORDER_BEGIN_IMAGES: images_begin(&serve->images); break;
    case ORDER_IMAGE: images_update(&serve->images, order->number, order->text, order->size, fd); break;
    case ORDER_END_IMAGES: serve->images.dump_finished = true; break;
    case ORDER_PAGEMAP: replace_descriptor(&source_memory(&serve->source, order->number)->pagemap, fd); break;
    case ORDER_MEMORY: replace_descriptor(&source_memory(&serve->source, order->number)->mem_fd, fd); break;
    case ORDER_SAVED_MEMORY:
        if (!memory_use_file(source_memory(&serve->source, order->number), fd)) exit_with_error(serve);
        break;
    case ORDER_OPENED:
        serve->opened = true;
        agent_queue(&serve->agent, FRAME_OPENED, NULL);
        break;
    case ORDER_FAIL: fail("%s", order->text); exit_with_error(serve);
    }
}

static void follow_orders(struct serve *serve) {
    do {
        struct order order;
        int fd;
        if (receive_with_fd(serve->orders, &order, sizeof order, &fd) != 0) exit(0);
        if (order.has_file && fd < 0) {
            fail("too many open files; raise LimitNOFILE of krgd.service");
            exit_with_error(serve);
        }
        follow_order(serve, &order, fd);
    } while (poll(&(struct pollfd){.fd = serve->orders, .events = POLLIN}, 1, 0) == 1);
}

static bool handle_message(void *context, const struct message *message, const unsigned char *payload) {
    struct serve *serve = context;
    switch (message->type) {
    case MESSAGE_WELCOME:
        /* A peer can repeat any message, and must not keep the agent busy with reports. */
        if (!serve->welcome) agent_queue(&serve->agent, FRAME_CONNECTED, NULL);
        serve->welcome = true;
        images_rewind(&serve->images, message->index == 1);
        source_reset(&serve->source);
        return true;
    case MESSAGE_REQUEST:
        return source_request(&serve->source, message->image_pid,
                              (const struct wire_range *)(const void *)payload,
                              message->size / sizeof(struct wire_range));
    case MESSAGE_URGENT: return source_request_urgent(&serve->source, message->image_pid, message->address);
    case MESSAGE_ACK: source_acknowledge(&serve->source, message->length); return true;
    case MESSAGE_COMPLETE:
        if (serve->complete) return true;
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
    if (serve->images.end_sent) return false;
    for (uint32_t i = 0; i < serve->images.count; i++)
        if (!serve->images.files[i].started || serve->images.files[i].sent < serve->images.files[i].size)
            return true;
    return serve->images.dump_finished;
}

static bool is_dialing(const struct serve *serve) {
    return !serve->complete && !is_linked(&serve->link) && !serve->awaits_socket;
}

/* Advances the connection attempt. On a new connection, presents the token. */
static void dial(struct serve *serve) {
    struct secure_socket connection;
    const bool has_socket = serve->dialer.wanted.fd >= 0;
    if (!has_socket && dialer_timeout_ms(&serve->dialer) == 0)
        serve->awaits_socket = write(serve->orders, "", 1) == 1;
    if (!has_socket || !dialer_advance(&serve->dialer, &connection)) {
        const char *error = dialer_new_error(&serve->dialer);
        if (error != NULL) agent_queue_text(&serve->agent, FRAME_DISCONNECTED, error);
        return;
    }
    link_open(&serve->link, connection.session, connection.fd);
    link_queue_control(&serve->link, &(struct message){.type = MESSAGE_HELLO, .size = TOKEN_BYTES},
                       serve->settings->token.data);
    if (!link_send(&serve->link)) handle_link_lost(serve);
}

static void wait_for_events(struct serve *serve, struct pollfd *pollfds) {
    const struct connection *agent = &serve->agent.connection;
    pollfds[POLL_ORDERS] = (struct pollfd){.fd = serve->orders, .events = POLLIN};
    pollfds[POLL_AGENT] = (struct pollfd){.fd = agent->output.length > 0 ? agent->fd : -1, .events = POLLOUT};
    short events = is_linked(&serve->link) ? link_events(&serve->link) : 0;
    if (has_work(serve)) events |= POLLOUT;
    pollfds[POLL_LINK] = (struct pollfd){.fd = serve->link.fd, .events = events};
    pollfds[POLL_DIAL] = is_dialing(serve) ? serve->dialer.wanted : (struct pollfd){.fd = -1};
    int timeout_ms = is_dialing(serve) ? dialer_timeout_ms(&serve->dialer) : 500;
    poll(pollfds, POLLS, serve->link.may_have_input ? 0 : timeout_ms);
}

static void handle_events(struct serve *serve, const struct pollfd *pollfds) {
    static const struct link_handlers HANDLERS = {.message = handle_message};
    long long now = now_ms();
    int received;
    if (pollfds[POLL_ORDERS].revents != 0) follow_orders(serve);
    if (serve->deadline_ms != 0 && now > serve->deadline_ms) exit(0);
    if (is_dialing(serve)) dial(serve);
    do received = is_linked(&serve->link) ? link_receive(&serve->link, &HANDLERS, serve) : 0;
    while (received > 0 && now_ms() - now < RECEIVE_SLICE_MS);
    if (received < 0 || !link_tick(&serve->link, now)) handle_link_lost(serve);
    fill_and_send(serve);
    agent_flush(&serve->agent);
}

static bool confine(void) {
    /* sendto(2) must have no address, because MSG_FASTOPEN would connect to that address. */
    static const struct syscall_rule RULES[] = {ALLOW_IF(sendto, 5, 0), ALLOW(recvmsg), ALLOW(pread64),
                                                ALLOW_IF(ioctl, 1, KRG_PAGEMAP_SCAN)};
    if (!enter_empty_root(PAGES_UID)) return false;
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* if the broker has already exited, the orders end */
    return ALLOW_ONLY_SYSCALLS(RULES);
}

_Noreturn void run_sender(const Transport *settings, int orders, int agent) {
    static struct serve serve;
    close_all_except(STDERR_FILENO + 1, (int[]){orders, agent}, 2);
    serve.settings = settings;
    serve.orders = orders;
    serve.agent.connection.fd = agent;
    serve.link.fd = -1;
    if (!dialer_init(&serve.dialer, settings, PAGES_SERVICE) || !confine()) exit_with_error(&serve);
    source_prepare(&serve.source);
    if (getenv("KRG_NO_PAGEMAP_SCAN") != NULL) memory_disable_scan();
    for (;;) {
        struct pollfd pollfds[POLLS];
        wait_for_events(&serve, pollfds);
        handle_events(&serve, pollfds);
    }
}
