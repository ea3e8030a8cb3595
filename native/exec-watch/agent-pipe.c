/*
 * The line protocol between krg-exec-watch and the agent (krgd), over standard input and output, and the
 * table of program names for which the agent wants placement queries. Every execve on the node waits for
 * krg-exec-watch, so this module never blocks on the agent. A placement query asks the agent on which node a
 * new program should run.
 */
#include "exec-watch/exec-watch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* The output buffer has the default capacity of a pipe. */
enum { OUTPUT_BYTES = 65536, INPUT_BYTES = 8192 };

static char output[OUTPUT_BYTES], input[INPUT_BYTES];
static size_t output_length, input_length;

void open_agent_pipe(void) {
    fcntl(0, F_SETFL, O_NONBLOCK);
    fcntl(1, F_SETFL, O_NONBLOCK);
}

static void append_output(const char *format, va_list arguments) {
    size_t capacity = OUTPUT_BYTES - output_length;
    int length = vsnprintf(output + output_length, capacity, format, arguments);
    if (length > 0 && (size_t)length < capacity) output_length += (size_t)length;
}

void queue_for_agent(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    append_output(format, arguments);
    va_end(arguments);
    if (output_length > OUTPUT_BYTES / 2) flush_agent_pipe();
}

void send_to_agent(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    append_output(format, arguments);
    va_end(arguments);
    flush_agent_pipe();
}

bool has_queued_lines(void) {
    return output_length > 0;
}

void flush_agent_pipe(void) {
    size_t done = 0;
    while (done < output_length) {
        ssize_t count = write(1, output + done, output_length - done);
        if (count < 0 && errno == EINTR) continue;
        if (count <= 0) break;
        done += (size_t)count;
    }
    /*
     * If the agent stops reading and the buffer fills up, drop whole lines. Keep the first line, which may
     * already be partly written.
     */
    output_length -= done;
    memmove(output, output + done, output_length);
    if (output_length < OUTPUT_BYTES - AGENT_LINE_BYTES) return;
    const char *end = memchr(output, '\n', output_length);
    output_length = end == NULL ? 0 : (size_t)(end - output) + 1;
}

static void dispatch_lines(void (*handle_line)(const char *line)) {
    char *at = input, *end;
    while ((end = memchr(at, '\n', input_length - (size_t)(at - input))) != NULL) {
        *end = '\0';
        handle_line(at);
        at = end + 1;
    }
    input_length -= (size_t)(at - input);
    memmove(input, at, input_length);
    if (input_length == INPUT_BYTES) input_length = 0;
}

bool receive_from_agent(void (*handle_line)(const char *line)) {
    for (;;) {
        ssize_t count = read(0, input + input_length, INPUT_BYTES - input_length);
        if (count < 0 && errno == EINTR) continue;
        if (count < 0 && errno == EAGAIN) return true;
        if (count <= 0) return false;
        input_length += (size_t)count;
        dispatch_lines(handle_line);
    }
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
    if (entry_count >= SLOTS / 2) clear_query_policies();
    struct entry *entry = find_entry(name);
    if (entry->name[0] == '\0') {
        snprintf(entry->name, sizeof entry->name, "%s", name);
        entry_count++;
    }
    entry->should_query = should_query;
}
