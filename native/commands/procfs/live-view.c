/*
 * Part of krg-procfs: caches the latest "view", the local agent's snapshot of all processes in the cluster.
 * The view is refreshed on access when it is too old. Optional data (threads, extra files) comes in "kinds",
 * and only recently used kinds are requested.
 */
#include "commands/procfs/procfs.h"

#include "base/system/clock.h"
#include "commands/cluster-proc/agent.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

static const long KIND_RETENTION_MS = 30000; /* a kind unused for this long is no longer requested */
static const long FAILURE_BACKOFF_MS = 2000; /* minimum delay after a failed request to the agent */
static const long DESCRIPTOR_CACHE_MS = 1000;
static const long VERDICT_CACHE_MS = 200;

static struct view current;
static long fetched_ms = -1000000, failed_ms = -1000000;
static struct timespec fetched_at;
static long requested_ms[KIND_COUNT]; /* time of each kind's last use; 0 if never */
static bool present[KIND_COUNT];      /* whether the current view includes the kind */

static const char *kind_name(unsigned kind) {
    if (kind == KIND_THREADS) return "threads";
    return kind == KIND_MACHINE ? "machine" : view_files[kind - PART_FILES].name;
}

static bool is_requested(unsigned kind, long now) {
    return requested_ms[kind] != 0 && now - requested_ms[kind] < KIND_RETENTION_MS;
}

struct agent_call {
    enum frame_type type;
    const void *request;
    struct frame *reply;
    bool has_reply;
};

static void perform_call(void *context) {
    struct agent_call *call = context;
    int agent = connect_through_broker();
    if (agent < 0) return;
    call->has_reply = view_request(agent, call->type, call->request, call->reply);
    shutdown(agent, SHUT_RDWR); /* the broker still has a copy */
    close(agent);
}

/* Returns whether the agent has sent a regular reply, which is valid until the next call. */
static bool call_agent(enum frame_type type, const void *request, struct frame *reply) {
    struct agent_call call = {.type = type, .request = request, .reply = reply};
    run_while_serving_reads(perform_call, &call);
    return call.has_reply && reply->type == type;
}

/* Without the agent, only old data is available, so all nodes are marked as unresponsive. */
static void mark_stale(long now) {
    failed_ms = now;
    for (size_t i = 0; i < current.node_count; i++) current.nodes[i].unresponsive = true;
}

/* Parses directly into `current`. A view cannot be copied: its rows (one per process) point into the view. */
static bool replace_view(const struct frame *reply) {
    view_free(&current);
    return view_parse(&current, reply->payload, reply->size);
}

static void refresh_view(long now) {
    char *kinds[KIND_COUNT];
    bool requested[KIND_COUNT] = {false}; /* a READ during the call can change `requested_ms` */
    ViewRequest *request = CONTROL(view_request, .kinds = kinds);
    struct frame reply;
    /* A read(2) loses nothing, because the kernel first requests the size, which refreshes the view. */
    if (is_serving_read() || now - failed_ms < FAILURE_BACKOFF_MS) return;
    for (unsigned kind = PART_FILES; kind < KIND_COUNT; kind++)
        if ((requested[kind] = is_requested(kind, now)))
            kinds[request->n_kinds++] = control_string(kind_name(kind));
    if (!call_agent(FRAME_VIEW, request, &reply) || !replace_view(&reply)) {
        mark_stale(now_ms());
        return;
    }
    fetched_ms = now_ms();
    clock_gettime(CLOCK_REALTIME, &fetched_at);
    memcpy(present, requested, sizeof present);
}

const struct view *live_view(long max_age_ms) {
    long now = now_ms();
    if (now - fetched_ms > max_age_ms) refresh_view(now);
    return &current;
}

const struct view *live_view_with(unsigned kind) {
    long now = now_ms();
    requested_ms[kind] = now;
    if (!present[kind]) refresh_view(now);
    return &current;
}

long live_age_ms(void) {
    return now_ms() - fetched_ms;
}

struct timespec live_time(void) {
    return fetched_at;
}

bool may_reader_access(uint32_t tid, uint32_t uid, uint32_t machine) {
    const bool is_private = machine != 0;
    static struct verdict {
        uint32_t tid, uid, machine;
        bool is_allowed;
        long until_ms;
    } verdicts[64];
    struct verdict *cached = &verdicts[(2 * tid + machine) % (sizeof verdicts / sizeof *verdicts)];
    long now = now_ms();
    if (cached->tid == tid && cached->uid == uid && cached->machine == machine && now < cached->until_ms)
        return cached->is_allowed;
    struct frame reply;
    const bool may_ask = now - failed_ms >= FAILURE_BACKOFF_MS;
    if (!may_ask || !call_agent(FRAME_VIEW_READER,
                                CONTROL(view_reader, .tid = tid, .uid = uid, .node = machine), &reply)) {
        if (may_ask) mark_stale(now_ms());
        return !is_private; /* without the agent, users still see their own public data */
    }
    ReaderVerdict *verdict = UNPACK(reader_verdict, &reply);
    *cached =
        (struct verdict){tid, uid, machine, verdict != NULL && verdict->is_allowed, now + VERDICT_CACHE_MS};
    free_control(verdict);
    return cached->is_allowed;
}

const struct descriptor_list *live_descriptors(const struct view_row *row, uint32_t *uid, uint32_t *gid) {
    static ViewFile *file;
    static struct descriptor_list list;
    static uint32_t pid;
    static long cached_ms;
    if (file == NULL || pid != row->pid || now_ms() - cached_ms > DESCRIPTOR_CACHE_MS) {
        const ViewFileRequest *request =
            CONTROL(view_file_request, .node = row->node->id, .pid = row->pid, .name = "fd");
        struct frame reply;
        free_control(file);
        file = call_agent(FRAME_VIEW_FILE, request, &reply) ? UNPACK(view_file, &reply) : NULL;
        if (file != NULL && !parse_descriptors(&list, file->text.data, file->text.len)) {
            free_control(file);
            file = NULL;
        }
        pid = row->pid;
        cached_ms = now_ms(); /* a slow reply must not expire at once */
    }
    if (file == NULL) return errno = EIO, NULL;
    *uid = file->uid;
    *gid = file->gid;
    /* Another node chooses the error, and some numbers have a special meaning for FUSE. */
    errno = file->error == ENOENT || file->error == ESRCH ? ENOENT : EIO;
    return file->error == 0 ? &list : NULL;
}
