/*
 * Part of krg-exec-watch: reports each tracked program's CPU time to the agent when the program exits. The
 * agent uses these times to decide which programs are worth launching on another node. Each process is
 * watched through a pidfd from the moment when its execve is allowed.
 */
#include "commands/exec-watch/exec-watch.h"

#include "base/files/text-files.h"
#include "base/process/proc.h"
#include "base/system/clock.h"
#include "base/system/linux-calls.h"

#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <time.h>

/* Processes beyond MAX_TRACKED are not tracked; the agent does not need more samples than that at once. */
enum { MAX_TRACKED = 2048, MAX_SAMPLES = 4, MS_PER_TICK = 10 };

static struct tracked_process {
    pid_t pid; /* 0 if the slot is free */
    int pidfd;
    bool report_immediately;
    bool is_remote;
    long long start_ms;
    char name[NAME_BYTES];
} tracked[MAX_TRACKED];

static struct tracked_process *find_free_slot(void) {
    static size_t next;
    for (size_t tries = 0; tries < MAX_TRACKED; tries++) {
        struct tracked_process *process = &tracked[next++ % MAX_TRACKED];
        if (process->pid == 0) return process;
    }
    return NULL;
}

/*
 * Half of the descriptor limit is reserved for fanotify events. The kernel denies an execve if no descriptor
 * is available for its event.
 */
static bool is_within_fd_budget(int fd) {
    struct rlimit files;
    return fd >= 0 && getrlimit(RLIMIT_NOFILE, &files) == 0 && (rlim_t)fd < files.rlim_cur / 2;
}

void track_process(int epoll_fd, uint64_t tag, pid_t pid, const char *name, bool report_immediately) {
    struct tracked_process *process = find_free_slot();
    if (process == NULL) return;
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = tag | (uint64_t)(process - tracked)};
    process->pidfd = pidfd_open(pid);
    if (!is_within_fd_budget(process->pidfd) ||
        epoll_ctl(epoll_fd, EPOLL_CTL_ADD, process->pidfd, &event) != 0) {
        if (process->pidfd >= 0) close(process->pidfd);
        return;
    }
    process->pid = pid;
    process->report_immediately = report_immediately;
    process->is_remote = false;
    process->start_ms = now_ms();
    snprintf(process->name, sizeof process->name, "%s", name);
}

long mark_process_remote(pid_t pid) {
    long long now = now_ms();
    long elapsed_ms = -1;
    for (size_t i = 0; i < MAX_TRACKED; i++) {
        if (tracked[i].pid != pid) continue;
        elapsed_ms = (long)(now - tracked[i].start_ms);
        tracked[i].is_remote = true;
    }
    return elapsed_ms;
}

bool is_tracked(pid_t pid) {
    for (size_t i = 0; i < MAX_TRACKED; i++)
        if (tracked[i].pid == pid) return true;
    return false;
}

/* `cpu_ms` is -1 if the program runs remotely, or if the parent has already reaped the process. */
static struct program_times read_times(const struct tracked_process *process) {
    char text[1024];
    unsigned long user, system, children, children_system;
    unsigned long long run_queue_ns = 0;
    if (process->is_remote) return (struct program_times){.cpu_ms = -1};
    /* A kernel without scheduler statistics has no such file. */
    if (read_proc(process->pid, "schedstat", text, sizeof text) > 0) sscanf(text, "%*u %llu", &run_queue_ns);
    const char *fields = read_stat(process->pid, text, sizeof text);
    if (fields == NULL || sscanf(fields, "%*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu %lu %lu", &user,
                                 &system, &children, &children_system) != 4)
        return (struct program_times){.cpu_ms = -1};
    return (struct program_times){.cpu_ms = (long)(user + system) * MS_PER_TICK,
                                  .children_cpu_ms = (long)(children + children_system) * MS_PER_TICK,
                                  .run_queue_ms = (long)(run_queue_ns / 1000000),
                                  .age_ms = (long)(now_ms() - process->start_ms)};
}

struct program_times busiest_times(const char *name) {
    struct program_times busiest = {0};
    int samples_left = MAX_SAMPLES;
    for (size_t i = 0; i < MAX_TRACKED && samples_left > 0; i++) {
        if (tracked[i].pid == 0 || tracked[i].is_remote || strcmp(tracked[i].name, name) != 0) continue;
        struct program_times times = read_times(&tracked[i]);
        if (times.cpu_ms > busiest.cpu_ms) busiest = times;
        samples_left--;
    }
    return busiest;
}

void report_process_exit(uint32_t index) {
    if (index >= MAX_TRACKED || tracked[index].pid == 0) return;
    struct tracked_process *process = &tracked[index];
    struct program_times times = read_times(process);
    queue_for_agent(FRAME_EXEC_EXITED, CONTROL(exec_exited, .pid = process->pid, .name = process->name,
                                               .has_cpu_ms = times.cpu_ms >= 0, TIMES_FIELDS(times)));
    if (process->report_immediately) flush_agent_pipe();
    close(process->pidfd);
    process->pid = 0;
}
