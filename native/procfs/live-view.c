/*
 * Part of krg-procfs: caches the latest "view", the local agent's snapshot of all processes in the cluster.
 * The view is refreshed on access when it is too old. Optional data (threads, extra files) comes in "kinds",
 * and only recently used kinds are requested.
 */
#include "procfs/procfs.h"

#include "cluster-proc/agent.h"
#include "lib/clock.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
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

static void format_request(char *request, size_t size, long now) {
    size_t length = (size_t)snprintf(request, size, "view kinds=");
    for (unsigned kind = PART_FILES; kind < KIND_COUNT; kind++)
        if (is_requested(kind, now) && length < size)
            length += (size_t)snprintf(request + length, size - length, "%s,", kind_name(kind));
}

static char *call_agent(const char *request, size_t *size) {
    int agent = connect_through_broker();
    if (agent < 0) return NULL;
    char *response = view_request(agent, request, size);
    close(agent);
    return response;
}

/* Without the agent, only old data is available, so all nodes are marked as unresponsive. */
static void mark_stale(long now) {
    failed_ms = now;
    for (size_t i = 0; i < current.node_count; i++) current.nodes[i].unresponsive = true;
}

/* Parses directly into `current`. A view cannot be copied: its rows (one per process) point into the view. */
static bool replace_view(char *response, size_t size) {
    view_free(&current);
    return view_parse(&current, response, size);
}

static void refresh_view(long now) {
    char request[400];
    size_t size;
    if (now - failed_ms < FAILURE_BACKOFF_MS) return;
    format_request(request, sizeof request, now);
    char *response = call_agent(request, &size);
    if (response == NULL || !replace_view(response, size)) {
        mark_stale(now_ms());
        return;
    }
    fetched_ms = now_ms();
    clock_gettime(CLOCK_REALTIME, &fetched_at);
    for (unsigned kind = PART_FILES; kind < KIND_COUNT; kind++) present[kind] = is_requested(kind, now);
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
    char request[96], *response = NULL;
    size_t size;
    uint32_t error = 0;
    snprintf(request, sizeof request, "reader tid=%u uid=%u node=%u", tid, uid, machine);
    if (now - failed_ms >= FAILURE_BACKOFF_MS && (response = call_agent(request, &size)) == NULL)
        mark_stale(now_ms());
    if (response == NULL)
        return !is_private; /* without the agent, the public part of the last view remains */
    memcpy(&error, response, size < sizeof error ? 0 : sizeof error);
    free(response);
    *cached = (struct verdict){tid, uid, machine, size >= sizeof error && error == 0, now + VERDICT_CACHE_MS};
    return cached->is_allowed;
}

const char *live_descriptors(const struct view_row *row, uint32_t *uid, uint32_t *gid) {
    static char *response;
    static uint32_t pid;
    static long cached_ms;
    static size_t size;
    long now = now_ms();
    if (response == NULL || pid != row->pid || now - cached_ms > DESCRIPTOR_CACHE_MS) {
        char request[128];
        snprintf(request, sizeof request, "file node=%u pid=%u tid=0 name=fd", row->node->id, row->pid);
        free(response);
        response = call_agent(request, &size);
        pid = row->pid;
        cached_ms = now;
    }
    if (response == NULL || size < 12) return NULL;
    uint32_t header[3];
    memcpy(header, response, sizeof header);
    *uid = header[1];
    *gid = header[2];
    errno = (int)header[0];
    return errno == 0 ? response + 12 : NULL;
}
