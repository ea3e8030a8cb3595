/*
 * Part of krg-exec-watch: holds processes in execve(2) until the agent has decided on which node the program
 * runs. A process chosen for another node gets a tracer thread (tracer.c), which redirects the process to
 * krgrun for the remote launch. The wait for the agent and the redirection both have short timeouts.
 */
#include "commands/exec-watch/exec-watch.h"

#include "base/system/clock.h"

#include <stddef.h>
#include <unistd.h>

/*
 * The agent normally answers within milliseconds, including the round trip to another node. After a timeout,
 * no queries are sent for BACKOFF_MS.
 */
static const long long PLACEMENT_TIMEOUT_MS = 300, BACKOFF_MS = 2000;

static struct placement_request {
    struct pending_exec exec;
    unsigned long id; /* 0 if the slot is free */
    long long since_ms;
} placement_requests[MAX_PENDING];

static unsigned long last_id;
static long long backoff_until_ms;

bool request_placement(const struct pending_exec *exec) {
    if (now_ms() < backoff_until_ms) return false;
    for (size_t i = 0; i < MAX_PENDING; i++) {
        if (placement_requests[i].id != 0) continue;
        placement_requests[i] =
            (struct placement_request){.exec = *exec, .id = ++last_id, .since_ms = now_ms()};
        struct program_times times = busiest_times(exec->name);
        send_to_agent(FRAME_EXEC_QUERY, CONTROL(exec_query, .id = last_id, .pid = exec->pid,
                                                .name = control_string(exec->name), TIMES_FIELDS(times)));
        return true;
    }
    return false;
}

bool has_pending_execs(void) {
    for (size_t i = 0; i < MAX_PENDING; i++)
        if (placement_requests[i].id != 0) return true;
    return has_tracers();
}

/*
 * Tracking starts before the execve is allowed, because the program could otherwise exit before being
 * tracked.
 */
static void release_exec(struct placement_request *request, bool runs_remotely, void (*allow_exec)(int event),
                         void (*start_tracking)(pid_t pid, const char *name)) {
    start_tracking(request->exec.pid, request->exec.name);
    if (!runs_remotely || !start_tracer(&request->exec, allow_exec)) {
        allow_exec(request->exec.event);
        close(request->exec.pidfd);
    }
    request->id = 0;
}

void resolve_placement(unsigned long id, bool runs_remotely, void (*allow_exec)(int event),
                       void (*start_tracking)(pid_t pid, const char *name)) {
    for (size_t i = 0; id != 0 && i < MAX_PENDING; i++)
        if (placement_requests[i].id == id)
            release_exec(&placement_requests[i], runs_remotely, allow_exec, start_tracking);
}

void expire_pending_execs(void (*allow_exec)(int event),
                          void (*start_tracking)(pid_t pid, const char *name)) {
    long long now = now_ms();
    for (size_t i = 0; i < MAX_PENDING; i++) {
        if (placement_requests[i].id != 0 && now > placement_requests[i].since_ms + PLACEMENT_TIMEOUT_MS) {
            backoff_until_ms = now + BACKOFF_MS;
            release_exec(&placement_requests[i], false, allow_exec, start_tracking);
        }
    }
    poll_tracers();
}
