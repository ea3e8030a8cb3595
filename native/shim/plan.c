/*
 * Parses the PLAN and START frames, in which the agent tells the shim how to restore or launch a process tree
 * on this node. Both frames contain NUL-terminated key=value strings and fill the same struct plan.
 */
#include "shim/plan.h"

#include "lib/errors.h"
#include "lib/pairs.h"
#include "lib/text-files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const long PID_LIMIT = 4194304;

static struct planned_channel *find_planned(struct plan *plan, unsigned id) {
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].id == id) return &plan->channels[i];
    return NULL;
}

static bool parse_root(struct plan *plan, char *value) {
    long pid;
    if (!parse_number(value, 2, PID_LIMIT, &pid)) return fail("root=%s: expected a PID", value);
    plan->root = (uint32_t)pid;
    return true;
}

static bool parse_pids(struct plan *plan, char *value) {
    long pid;
    while (value != NULL && *value != '\0') {
        char *item = strsep(&value, ",");
        if (!parse_number(item, 2, PID_LIMIT, &pid)) return fail("pids: invalid PID %s", item);
        if (plan->pid_count == MAX_TREE_PROCESSES)
            return fail("pids: more than %d processes", MAX_TREE_PROCESSES);
        plan->pids[plan->pid_count++] = (uint32_t)pid;
    }
    return true;
}

static bool parse_channel(struct plan *plan, char *value) {
    struct planned_channel channel = {.fd = -1};
    char kind[8], directions[4];
    int used = 0;
    if (sscanf(value, "%u:%7[a-z]:%3[a-z]:%d%n", &channel.id, kind, directions, &channel.fd, &used) != 4 ||
        !parse_shared(value + used, &channel.shared) || channel.id >= MAX_CHANNELS ||
        (channel.fd < 3 && channel.fd != CLOSED_BY_GUEST) || !parse_kind(kind, &channel.kind) ||
        !parse_directions(directions, &channel.directions))
        return fail("chan=%s: expected <id>:<kind>:<dir>:<fd>[:s]", value);
    if (plan->channel_count == MAX_CHANNELS || find_planned(plan, channel.id) != NULL)
        return fail("chan=%s: too many channels, or duplicate ID", value);
    plan->channels[plan->channel_count++] = channel;
    return true;
}

static bool parse_file(struct plan *plan, char *value) {
    unsigned id;
    uint32_t holder;
    int holder_fd;
    if (sscanf(value, "%u:%u:%d", &id, &holder, &holder_fd) != 3)
        return fail("file=%s: expected <id>:<pid>:<fd>", value);
    struct planned_channel *channel = find_planned(plan, id);
    if (channel == NULL) return fail("file=%s: no such channel", value);
    channel->holder = holder;
    channel->holder_fd = holder_fd;
    return true;
}

static bool parse_terminal(struct plan *plan, char *value) {
    unsigned id;
    struct winsize size;
    int used = 0;
    struct planned_channel *channel = NULL;
    if (sscanf(value, "%u:%hu:%hu:%hu:%hu:%n", &id, &size.ws_row, &size.ws_col, &size.ws_xpixel,
               &size.ws_ypixel, &used) == 5 &&
        used > 0)
        channel = find_planned(plan, id);
    if (channel == NULL ||
        !parse_hex(value + used, (unsigned char *)&channel->settings, sizeof channel->settings))
        return fail("tty=%s: expected <id>:<rows>:<cols>:<xpixel>:<ypixel>:<termios in hex> of a channel",
                    value);
    channel->size = size;
    channel->has_terminal = true;
    return true;
}

static bool parse_internal_pty(struct plan *plan, char *value) {
    struct internal_pty pty = {.index = -1};
    int used = 0;
    if (sscanf(value, "%d:%n", &pty.index, &used) != 1 || used == 0 || pty.index < 0 || value[used] != '/')
        return fail("pty=%s: expected <index>:<path of the master>", value);
    /* Root opens this path, which the source node has supplied. */
    if (strcmp(value + used, "/dev/ptmx") != 0 && strcmp(value + used, "/dev/pts/ptmx") != 0)
        return fail("pty=%s: the master must be /dev/ptmx or /dev/pts/ptmx", value);
    if (plan->internal_pty_count == MAX_INTERNAL_PTYS)
        return fail("pty: more than %d terminals", MAX_INTERNAL_PTYS);
    pty.path = value + used;
    plan->internal_ptys[plan->internal_pty_count++] = pty;
    return true;
}

static bool parse_internal_pty_size(struct plan *plan, const char *value) {
    int index;
    struct winsize size;
    if (sscanf(value, "%d:%hu:%hu:%hu:%hu", &index, &size.ws_row, &size.ws_col, &size.ws_xpixel,
               &size.ws_ypixel) != 5)
        return fail("size=%s: expected <index>:<rows>:<cols>:<xpixel>:<ypixel>", value);
    for (int i = 0; i < plan->internal_pty_count; i++)
        if (plan->internal_ptys[i].index == index) plan->internal_ptys[i].size = size;
    return true;
}

static bool parse_relation(struct pty_relation *relations, int *count, int max_count, const char *value) {
    struct pty_relation relation;
    if (sscanf(value, "%u:%d", &relation.pid, &relation.index) != 2 || relation.pid < 2)
        return fail("%s: expected <pid>:<index>", value);
    if (*count == max_count) return fail("more than %d processes have terminals", max_count);
    relations[(*count)++] = relation;
    return true;
}

static bool parse_argument(struct plan *plan, char *value) {
    if (plan->argument_count == MAX_ARGUMENTS) return fail("arg: more than %d", MAX_ARGUMENTS);
    plan->arguments[plan->argument_count++] = value;
    return true;
}

static bool parse_socket(struct plan *plan, char *value) {
    if (plan->socket_count == MAX_CHANNELS) return fail("socket: more than %d", MAX_CHANNELS);
    plan->sockets[plan->socket_count++] = value;
    return true;
}

static bool parse_root_opened(struct plan *plan, char *value) {
    if (plan->root_opened_count == MAX_ROOT_OPENED)
        return fail("the process tree has more than %d open files that its user cannot open on the target",
                    MAX_ROOT_OPENED);
    plan->root_opened[plan->root_opened_count++] = value;
    return true;
}

static bool parse_sched_attributes(struct plan *plan, char *value) {
    if (plan->sched_attribute_count == MAX_SCHED_ATTRIBUTES)
        return fail("sched: more than %d", MAX_SCHED_ATTRIBUTES);
    plan->sched_attributes[plan->sched_attribute_count++] = value;
    return true;
}

static bool parse_request(struct plan *plan, const char *value) {
    plan->request_size = strlen(value) / 2;
    plan->request = malloc(plan->request_size + 1);
    if (plan->request == NULL) kill_self();
    return parse_hex(value, plan->request, plan->request_size) ||
           fail("request: expected hexadecimal digits");
}

static void append_bytes(char **text, size_t *size, const void *bytes, size_t count) {
    *text = realloc(*text, *size + count + 1);
    if (*text == NULL) kill_self();
    memcpy(*text + *size, bytes, count);
    *size += count;
}

static bool parse_pair(struct plan *plan, char *name, char *value) {
    if (strcmp(name, "root") == 0) return parse_root(plan, value);
    if (strcmp(name, "pids") == 0) return parse_pids(plan, value);
    if (strcmp(name, "chan") == 0) return parse_channel(plan, value);
    if (strcmp(name, "file") == 0) return parse_file(plan, value);
    if (strcmp(name, "tty") == 0) return parse_terminal(plan, value);
    if (strcmp(name, "arg") == 0) return parse_argument(plan, value);
    if (strcmp(name, "socket") == 0) return parse_socket(plan, value);
    if (strcmp(name, "root-opened") == 0) return parse_root_opened(plan, value);
    if (strcmp(name, "directory") == 0)
        return parse_number(value, 3, INT32_MAX, &plan->directory) ||
               fail("directory=%s: expected a descriptor", value);
    if (strcmp(name, "sched") == 0) return parse_sched_attributes(plan, value);
    if (strcmp(name, "request") == 0) return parse_request(plan, value);
    if (strcmp(name, "pty") == 0) return parse_internal_pty(plan, value);
    if (strcmp(name, "size") == 0) return parse_internal_pty_size(plan, value);
    if (strcmp(name, "leader") == 0)
        return parse_relation(plan->leaders, &plan->leader_count, MAX_INTERNAL_PTYS, value);
    if (strcmp(name, "pty-holder") == 0)
        return parse_relation(plan->master_holders, &plan->master_holder_count, MAX_MASTER_HOLDERS, value);
    if (strcmp(name, "privileged") == 0)
        append_bytes(&plan->privileged, &plan->privileged_size, value, strlen(value) + 1);
    if (strcmp(name, "detached") == 0) plan->detached = value;
    if (strcmp(name, "preload") == 0) plan->preload = value;
    if (strcmp(name, "launch") == 0) plan->is_launch = true;
    if (strcmp(name, "cgroup") == 0) plan->cgroup = value;
    if (strcmp(name, "log") == 0) plan->log = value;
    if (strcmp(name, "user") == 0) set_criu_owner(&plan->criu, value);
    if (strcmp(name, "limits") == 0) plan->criu.hard_limits = value;
    if (strcmp(name, "images") == 0) plan->criu.images_dir = value;
    if (strcmp(name, "clocks") == 0) plan->criu.clock_offsets = value;
    if (strcmp(name, "filter") == 0) plan->criu.seccomp_filter = true;
    if (strcmp(name, "confined") == 0) plan->criu.is_confined = true;
    if (strcmp(name, "sandbox") == 0) plan->criu.sandbox_pid = value;
    return true;
}

bool parse_plan(const struct frame *frame, struct plan *plan) {
    struct pairs pairs = make_pairs(frame->payload, frame->size);
    char *key, *value;
    while (next_pair(&pairs, &key, &value))
        if (!parse_pair(plan, key, value)) return false;
    return true;
}

void add_program(const struct frame *frame, struct plan *plan) {
    append_bytes(&plan->program, &plan->program_size, frame->payload, frame->size);
}

bool validate_plan(const struct plan *plan) {
    if (plan->argument_count == 0 && !plan->is_launch) return fail("PLAN: arg= is missing");
    if (!has_criu_owner(&plan->criu) && !plan->is_launch) return fail("PLAN: user= is missing");
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].kind == KIND_FILE && plan->channels[i].fd != CLOSED_BY_GUEST &&
            plan->channels[i].holder == 0)
            return fail("PLAN: file=%u:<pid>:<fd> is missing", plan->channels[i].id);
    return true;
}

bool validate_start(const struct plan *plan) {
    if (plan->root == 0) return fail("START: root= is missing");
    if (plan->is_launch && plan->privileged_size == 0) return fail("START: privileged= is missing");
    if (plan->is_launch) return plan->program_size > 0 || fail("START: no PROGRAM frame was received");
    return plan->request_size > 0 || fail("START: request= is missing");
}
