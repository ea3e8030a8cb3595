/*
 * Checks the PLAN and START messages, in which the agent tells the shim how to restore or launch a process
 * tree on this node. Both messages fill the same struct plan. Many values come from the source node.
 */
#include "guests/shim/plan.h"

#include "base/system/errors.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool is_valid_pid(uint32_t pid) {
    static const uint32_t PID_LIMIT = 4194304;
    return (pid >= 2 && pid <= PID_LIMIT) || fail("invalid PID %u", pid);
}

static bool fits(size_t count, int limit, const char *what) {
    return count <= (size_t)limit || fail("the process tree has more than %d %s", limit, what);
}

static struct winsize to_winsize(const WindowSize *size) {
    return (struct winsize){(unsigned short)size->rows, (unsigned short)size->columns,
                            (unsigned short)size->x_pixels, (unsigned short)size->y_pixels};
}

static bool add_channel(struct plan *plan, const PlannedChannel *from) {
    struct planned_channel channel = {.id = from->id,
                                      .fd = from->fd,
                                      .shared = from->is_shared,
                                      .holder = from->holder,
                                      .holder_fd = from->holder_fd};
    if (channel.id >= MAX_CHANNELS || (channel.fd < 3 && channel.fd != CLOSED_BY_GUEST) ||
        !parse_kind(from->kind, &channel.kind) || !parse_directions(from->direction, &channel.directions))
        return fail("channel %u: invalid ID, descriptor, kind or direction", channel.id);
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].id == channel.id) return fail("channel %u: duplicate ID", channel.id);
    if (channel.kind == KIND_FILE && channel.fd != CLOSED_BY_GUEST && channel.holder == 0)
        return fail("channel %u: no process holds the file", channel.id);
    if (from->terminal != NULL) {
        if (from->terminal->termios.len != sizeof channel.settings)
            return fail("channel %u: invalid terminal settings", channel.id);
        memcpy(&channel.settings, from->terminal->termios.data, sizeof channel.settings);
        channel.size = to_winsize(from->terminal->size);
        channel.has_terminal = true;
    }
    plan->channels[plan->channel_count++] = channel; /* the IDs are distinct and below MAX_CHANNELS */
    return true;
}

static bool add_internal_pty(struct plan *plan, const InternalPty *pty) {
    /* Root opens this path, which the source node has supplied. */
    if (strcmp(pty->path, "/dev/ptmx") != 0 && strcmp(pty->path, "/dev/pts/ptmx") != 0)
        return fail("pty %d: the master must be /dev/ptmx or /dev/pts/ptmx", pty->index);
    if (pty->index < 0) return fail("pty %d: invalid index", pty->index);
    if (!fits((size_t)plan->internal_pty_count + 1, MAX_INTERNAL_PTYS, "terminals")) return false;
    plan->internal_ptys[plan->internal_pty_count++] =
        (struct internal_pty){.index = pty->index, .path = pty->path};
    return true;
}

static bool copy_relations(struct pty_relation *into, int *into_count, PtyRelation *const *from,
                           size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (!is_valid_pid(from[i]->pid)) return false;
        into[i] = (struct pty_relation){.pid = from[i]->pid, .index = from[i]->index};
    }
    *into_count = (int)count;
    return true;
}

static bool read_criu_plan(struct plan *plan, const CriuPlan *criu) {
    plan->log = criu->log;
    plan->preload = criu->preload;
    if (criu->n_args == 0 || criu->n_args > MAX_ARGUMENTS) return fail("PLAN: invalid command line for CRIU");
    memcpy(plan->arguments, criu->args, criu->n_args * sizeof *criu->args);
    plan->argument_count = (int)criu->n_args;
    return read_criu_context(&plan->criu, criu);
}

bool read_plan(const struct frame *frame, struct plan *plan) {
    const ShimPlan *from = UNPACK(shim_plan, frame);
    if (from == NULL) return false;
    plan->criu.sandbox_holder = from->sandbox_holder;
    plan->is_launch = from->criu == NULL;
    plan->mapped_uid = from->mapped_uid;
    if (plan->mapped_uid != 0 && (!plan->is_launch || from->sandbox_holder == NULL))
        return fail("PLAN: a mapped user needs a remote exec in a sandbox");
    plan->cgroup = from->cgroup;
    plan->files_address = from->files_address;
    plan->notify_filter = from->notify_filter;
    plan->detached = from->detached;
    plan->root_opened = from->root_opened;
    plan->root_opened_count = from->n_root_opened;
    plan->directory = from->directory_fd;
    if ((from->session != 0 && !is_valid_pid(from->session)) ||
        (from->group != 0 && !is_valid_pid(from->group)))
        return false;
    plan->session = (pid_t)from->session;
    plan->group = (pid_t)from->group;
    plan->has_group_leader_exited = from->is_group_leaderless;
    if (from->has_directory_fd && from->directory_fd < 3) return fail("PLAN: invalid directory descriptor");
    for (size_t i = 0; i < from->n_channels; i++)
        if (!add_channel(plan, from->channels[i])) return false;
    for (size_t i = 0; i < from->n_ptys; i++)
        if (!add_internal_pty(plan, from->ptys[i])) return false;
    return fits(from->n_session_leaders, MAX_INTERNAL_PTYS, "sessions with terminals") &&
           copy_relations(plan->leaders, &plan->leader_count, from->session_leaders,
                          from->n_session_leaders) &&
           fits(from->n_master_holders, MAX_MASTER_HOLDERS, "open terminal masters") &&
           copy_relations(plan->master_holders, &plan->master_holder_count, from->master_holders,
                          from->n_master_holders) &&
           fits(from->n_root_opened, MAX_ROOT_OPENED, "open files that its user cannot open on the target") &&
           (plan->is_launch || read_criu_plan(plan, from->criu));
}

static void append_bytes(char **text, size_t *size, const void *bytes, size_t count) {
    *text = realloc(*text, *size + count + 1);
    if (*text == NULL) kill_self();
    memcpy(*text + *size, bytes, count);
    *size += count;
}

void add_program(const struct frame *frame, struct plan *plan) {
    append_bytes(&plan->program, &plan->program_size, frame->payload, frame->size);
}

bool read_start(const struct frame *frame, struct plan *plan) {
    const ShimStart *from = UNPACK(shim_start, frame);
    if (from == NULL || !is_valid_pid(from->root) || !fits(from->n_pids, MAX_TREE_PROCESSES, "processes") ||
        !fits(from->n_scheduling, MAX_SCHED_ATTRIBUTES, "threads with scheduling attributes"))
        return false;
    plan->root = from->root;
    for (size_t i = 0; i < from->n_pids; i++) {
        if (!is_valid_pid(from->pids[i])) return false;
        plan->pids[plan->pid_count++] = from->pids[i];
    }
    for (size_t i = 0; i < from->n_pty_sizes; i++)
        for (int j = 0; j < plan->internal_pty_count; j++)
            if (plan->internal_ptys[j].index == from->pty_sizes[i]->index)
                plan->internal_ptys[j].size = to_winsize(from->pty_sizes[i]->size);
    plan->privileged = from->privileged;
    plan->sched_attributes = from->scheduling;
    plan->sched_attribute_count = from->n_scheduling;
    plan->sockets = from->sockets;
    plan->socket_count = from->n_sockets;
    plan->request = from->criu_request.data;
    plan->request_size = from->criu_request.len;
    if (!plan->is_launch) return plan->request_size > 0 || fail("START: the request for CRIU is missing");
    if (plan->privileged == NULL) return fail("START: the credentials are missing");
    return plan->program_size > 0 || fail("START: no PROGRAM frame was received");
}
