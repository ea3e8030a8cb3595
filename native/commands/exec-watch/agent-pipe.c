/*
 * The connection between krg-exec-watch and the agent (krgd), and the
 * table of program names for which the agent wants placement queries. Every execve on the node waits for
 * krg-exec-watch, so this module never blocks on the agent. A placement query asks the agent on which node a
 * new program should run.
 */
#include "commands/exec-watch/exec-watch.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>

enum { MAX_QUEUED_BYTES = 65536 };

static struct connection agent = {.fd = -1};

void open_agent_pipe(void) {
    fcntl(AGENT_FD, F_SETFD, FD_CLOEXEC);
    connection_open(&agent, AGENT_FD);
}

void queue_for_agent(enum frame_type type, const void *message) {
    if (agent.output.length < MAX_QUEUED_BYTES) queue_control(&agent, type, message);
    if (agent.output.length > MAX_QUEUED_BYTES / 2) flush_agent_pipe();
}

void send_to_agent(enum frame_type type, const void *message) {
    queue_for_agent(type, message);
    flush_agent_pipe();
}

bool has_queued_frames(void) {
    return agent.output.length > 0;
}

void flush_agent_pipe(void) {
    flush_frames(&agent);
}

bool receive_from_agent(frame_handler *handle) {
    return receive_frames(&agent, handle, NULL);
}

/* Query policies: a hash table that records, per program name, whether the agent wants a placement query. */

/* The table is at most half full. The agent tracks fewer names than that. */
enum { SLOTS = 8192 };

static struct entry {
    char name[NAME_BYTES];
    bool should_query;
} entries[SLOTS];

static size_t entry_count;

/* FNV-1a hash. */
static size_t slot_of(const char *name) {
    uint32_t hash = 2166136261U;
    for (const char *at = name; *at != '\0'; at++) hash = (hash ^ (uint8_t)*at) * 16777619U;
    return hash % SLOTS;
}

static struct entry *find_entry(const char *name) {
    size_t slot = slot_of(name);
    while (entries[slot].name[0] != '\0' && strcmp(entries[slot].name, name) != 0) slot = (slot + 1) % SLOTS;
    return &entries[slot];
}

bool should_query_agent(const char *name) {
    const struct entry *entry = find_entry(name);
    return entry->name[0] == '\0' || entry->should_query;
}

void clear_query_policies(void) {
    memset(entries, 0, sizeof entries);
    entry_count = 0;
}

void set_query_policy(const char *name, bool should_query) {
    if (strlen(name) >= NAME_BYTES) return;
    if (entry_count >= SLOTS / 2) clear_query_policies();
    struct entry *entry = find_entry(name);
    if (entry->name[0] == '\0') {
        snprintf(entry->name, sizeof entry->name, "%s", name);
        entry_count++;
    }
    entry->should_query = should_query;
}
