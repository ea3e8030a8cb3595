/* Whether the body does anything, though it is never seen waiting. */
#include "shim/demand.h"

#include "lib/clock.h"
#include "lib/frames.h"
#include "lib/proc.h"
#include "lib/text-files.h"
#include "shim/blocked-reads.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <time.h>

static const long long ACTIVITY_INTERVAL_US = 100000;
/* A program that asks now and then does so more often than this, or computes in between. */
static const uint64_t ACTIVE_SLICES_PER_S = 10;
static const uint64_t ACTIVE_CPU_DIVISOR = 20;

struct usage {
    uint64_t run_ns, time_slices;
};

static bool add_thread_usage(void *context, const struct thread *thread) {
    struct usage *usage = context;
    char text[128];
    unsigned long run_ns, time_slices;
    if (read_proc(thread->id, "schedstat", text, sizeof text) <= 0 ||
        sscanf(text, "%lu %*u %lu", &run_ns, &time_slices) != 2)
        return false;
    usage->run_ns += run_ns;
    usage->time_slices += time_slices;
    return false;
}

bool is_active(struct activity *activity, const struct plan *plan, long long now) {
    struct usage usage = {0, 0};
    uint64_t elapsed = (uint64_t)(now - activity->measured_us);
    if (activity->measured_us != 0 && elapsed < (uint64_t)ACTIVITY_INTERVAL_US) return activity->busy;
    visit_threads(plan, add_thread_usage, &usage);
    /* Sums shrink when a thread ends: that is activity as well. */
    bool runs_often = (usage.time_slices - activity->time_slices) * 1000000 / elapsed >= ACTIVE_SLICES_PER_S;
    bool runs_long = (usage.run_ns - activity->run_ns) / 1000 >= elapsed / ACTIVE_CPU_DIVISOR;
    activity->busy = activity->measured_us != 0 && (runs_often || runs_long);
    activity->measured_us = now;
    activity->time_slices = usage.time_slices;
    activity->run_ns = usage.run_ns;
    return activity->busy;
}

static bool has_nonblocking_fd(void *context, const struct thread *thread) {
    const struct input_object *object = context;
    char path[64];
    bool found = false;
    if (thread->id != thread->process) return false; /* its threads share the descriptors */
    snprintf(path, sizeof path, "/proc/%d/fd", thread->process);
    DIR *directory = opendir(path);
    if (directory == NULL) return false;
    for (struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
        int fd = entry->d_name[0] == '.' ? -1 : atoi(entry->d_name);
        found = fd >= 0 && fd_refers_to(thread, fd, object) &&
                (descriptor_flags(thread->process, fd) & (O_NONBLOCK | O_ASYNC)) != 0;
    }
    closedir(directory);
    return found;
}

bool is_opened_nonblocking(const struct plan *plan, const struct input_object *object) {
    struct input_object target = *object;
    return visit_threads(plan, has_nonblocking_fd, &target);
}

/* How much to ask for on behalf of a program that only waits for there being input, so that nobody can see
 * how much it will read. One byte, until it has shown that it reads all there is. */

enum { MAX_POLL_BYTES = 65536 };

/* Who reads less than this in all, an answer or a short record, is never asked for more than a byte at a
 * time. */
static const uint64_t GROW_AFTER_BYTES = 64;

static bool read_io_counters(pid_t process, uint64_t *read_calls, uint64_t *read_bytes_total) {
    char text[512];
    return read_proc(process, "io", text, sizeof text) > 0 &&
           sscanf(text, "rchar: %lu wchar: %*u syscr: %lu", read_bytes_total, read_calls) == 2;
}

/* After one answer: all of it by a single call, then its buffer may be larger still; by several, then it
 * is smaller. */
static void adapt_poll_size(struct poll_size *size, uint64_t arrived_bytes, uint64_t read_calls,
                            uint64_t bytes_read) {
    size->consumed_bytes += arrived_bytes;
    if (arrived_bytes < size->bytes || bytes_read != arrived_bytes) return;
    if (read_calls == 1) {
        if (size->consumed_bytes >= GROW_AFTER_BYTES && size->bytes * 2 <= size->max_bytes) size->bytes *= 2;
    } else if (size->bytes > 1) {
        size->bytes /= 2;
        size->max_bytes = size->bytes;
    }
}

size_t next_poll_size(struct poll_size *size, const struct thread *thread, uint64_t received) {
    uint64_t read_calls, read_bytes_total;
    if (size->bytes == 0) size->bytes = 1, size->max_bytes = MAX_POLL_BYTES;
    if (!read_io_counters(thread->process, &read_calls, &read_bytes_total)) return size->bytes;
    if (size->process == thread->process && received > size->received)
        adapt_poll_size(size, received - size->received, read_calls - size->read_calls,
                        read_bytes_total - size->read_bytes_total);
    size->process = thread->process;
    size->received = received;
    size->read_calls = read_calls;
    size->read_bytes_total = read_bytes_total;
    return size->bytes;
}

/* What the body wants to read of an input that others at home could read too: home reads that and no more.
 * Nothing tells when a program begins to read, so it is looked at. */

/* A terminal gives a poller what is there: one line, or the keys typed so far. */
static const size_t TERMINAL_POLL_BYTES = 4096;

/* Pauses between two looks: doubled from the first up to the longest; while home knows what is wanted,
 * only its end matters. */
static const long long MIN_INTERVAL_US = 100, MAX_INTERVAL_US = 20000, PENDING_INTERVAL_US = 50000;
/* Who has just written is likely to read next, as soon as it gets back to the CPU: looks besides those,
 * doubled up to the longest as well. */
static const long long EARLY_MIN_INTERVAL_US = 50, EARLY_MAX_INTERVAL_US = 6400;
/* When nothing has changed for long, and for the looks to cost at most this share of a CPU, more of it in
 * the first second. */
static const long long QUIET_AFTER_US = 10000000, QUIET_INTERVAL_US = 100000;
static const long long EAGER_FOR_US = 1000000, EAGER_CPU_DIVISOR = 8, QUIET_CPU_DIVISOR = 100;
static const long long NONBLOCKING_RECHECK_US = 1000000;

/* What one look is about. */
struct scan {
    struct demands *demands;
    const struct plan *plan;
    const struct ends *ends;
    const struct channel *channel;
    struct input_object object;
    struct read_demand blocked_read;
    bool early;
    long long now;
};

static bool is_demand_driven(const struct channel *channel) {
    const struct receiver *receiver = &channel->receiver;
    return channel->shared && receiver->exists && !receiver->eof && !receiver->reader_closed &&
           channel->io.fd >= 0;
}

/* Whether the body has read everything that came. */
static bool has_consumed_input(const struct channel *channel, const struct pty *pty) {
    const struct receiver *receiver = &channel->receiver;
    int unread = 0;
    if (receiver->ring.length > 0 || receiver->marks.count > 0) return false;
    if (channel->kind == KIND_TTY) return pty_is_input_consumed(pty);
    return ioctl(channel->io.fd, channel->io.socket ? TIOCOUTQ : FIONREAD, &unread) == 0 && unread == 0;
}

static bool is_waiting_to_read(void *context, const struct thread *thread) {
    struct scan *scan = context;
    scan->blocked_read = thread_read_demand(thread, &scan->object);
    if (scan->blocked_read.bytes == 0) return false;
    scan->demands->last_reader = *thread;
    return true;
}

/* A program may ask without waiting. On a terminal it has set so itself and the keys are meant for it;
 * elsewhere it must have the descriptor so. */
static bool may_read_without_blocking(struct scan *scan, struct channel_demand *demand) {
    if (scan->channel->kind == KIND_TTY) return (scan->ends->pty.settings.local & ICANON) == 0;
    if (demand->nonblocking_checked_us == 0 ||
        scan->now - demand->nonblocking_checked_us >= NONBLOCKING_RECHECK_US) {
        demand->nonblocking = is_opened_nonblocking(scan->plan, &scan->object);
        demand->nonblocking_checked_us = scan->now;
    }
    return demand->nonblocking;
}

static bool reads_without_blocking(struct scan *scan, struct channel_demand *demand) {
    const struct kernel_termios *settings = &scan->ends->pty.settings;
    /* It may just not have come to it. */
    if (scan->demands->interval_us < MAX_INTERVAL_US && demand->bytes == 0) return false;
    if (!may_read_without_blocking(scan, demand)) return false;
    bool never_waits = scan->channel->kind == KIND_TTY && settings->characters[VMIN] == 0;
    return never_waits || is_active(&scan->demands->activity, scan->plan, scan->now);
}

static size_t current_demand_bytes(struct scan *scan, struct channel_demand *demand) {
    bool is_waiting =
        scan->demands->last_reader.process > 0 && is_waiting_to_read(scan, &scan->demands->last_reader);
    if (!is_waiting) is_waiting = visit_threads(scan->plan, is_waiting_to_read, scan);
    if (!is_waiting && reads_without_blocking(scan, demand))
        scan->blocked_read = (struct read_demand){.bytes = 1, .polled = true};
    if (!scan->blocked_read.polled) return scan->blocked_read.bytes;
    if (scan->channel->kind == KIND_TTY) return TERMINAL_POLL_BYTES;
    if (demand->bytes > 0) return demand->bytes;
    return next_poll_size(&demand->polled, &scan->demands->last_reader, scan->channel->receiver.received);
}

/* Who wanted last is seen cheaply; whether the body has read everything and whether another thread wants
 * costs many times that. */
static bool should_scan(struct scan *scan) {
    return !scan->early || scan->demands->last_reader.process <= 0 ||
           is_waiting_to_read(scan, &scan->demands->last_reader);
}

/* Returns whether home need not be told sooner than it is now: it knows what is wanted. */
static bool scan_channel(struct scan *scan, struct channel_demand *demand, const struct guest_end *end) {
    scan->object = (struct input_object){
        .device = end->device, .inode = end->inode, .terminal = scan->channel->kind == KIND_TTY};
    if (!should_scan(scan) || !has_consumed_input(scan->channel, &scan->ends->pty)) return false;
    size_t bytes = current_demand_bytes(scan, demand);
    /* Many take what one read(2) gives for one order. */
    bool by_line = scan->blocked_read.polled && scan->channel->kind != KIND_TTY;
    bool is_new = bytes != demand->bytes || by_line != demand->by_line;
    if (is_new) scan->demands->changed_us = scan->now;
    demand->due |= is_new;
    demand->bytes = bytes;
    demand->by_line = by_line;
    return bytes > 0;
}

/* What came since has answered the wish. */
static void record_arrivals(struct demands *demands, const struct streams *streams, long long now) {
    for (int i = 0; i < streams->count; i++) {
        struct channel_demand *demand = &demands->channels[i];
        if (demand->arrivals == streams->channels[i].receiver.arrivals) continue;
        demand->arrivals = streams->channels[i].receiver.arrivals;
        demand->bytes = 0;
        demand->due = false;
        demands->demand_pending = false;
        demands->next_scan_us = demands->interval_us = 0;
        demands->changed_us = now;
    }
}

static long long max_time(long long a, long long b) {
    return a > b ? a : b;
}

static void record_output(struct demands *demands, const struct streams *streams, long long now) {
    uint64_t written = 0;
    for (int i = 0; i < streams->count; i++) written += sender_end(&streams->channels[i].sender);
    if (written == demands->written) return;
    demands->written = written;
    if (demands->demand_pending) return;
    demands->early_interval_us = EARLY_MIN_INTERVAL_US;
    /* One that is due is not put off by more output. */
    if (demands->early_scan_us == 0)
        demands->early_scan_us = max_time(now + EARLY_MIN_INTERVAL_US, demands->earliest_us);
}

/* CPU time: on a busy machine a look takes long and costs no more. */
static long long cpu_time_us(void) {
    struct timespec used;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return (long long)used.tv_sec * 1000000 + used.tv_nsec / 1000;
}

static void schedule_early_scan(struct demands *demands, long long now) {
    demands->early_interval_us *= 2;
    bool over = demands->demand_pending || demands->early_scan_us == 0 ||
                demands->early_interval_us > EARLY_MAX_INTERVAL_US;
    demands->early_scan_us = over ? 0 : max_time(now + demands->early_interval_us, demands->earliest_us);
}

/* An early look leaves the pauses of the others as they are: their length says how long the body has not
 * been seen waiting. */
static void schedule_next_scan(struct demands *demands, long long cost_us, bool early) {
    long long now = now_us(), quiet_us = now - demands->changed_us;
    long long max_interval_us = quiet_us >= QUIET_AFTER_US ? QUIET_INTERVAL_US : MAX_INTERVAL_US;
    demands->earliest_us = now + cost_us * (quiet_us < EAGER_FOR_US ? EAGER_CPU_DIVISOR : QUIET_CPU_DIVISOR);
    schedule_early_scan(demands, now);
    if (early && !demands->demand_pending) return;
    demands->interval_us = demands->interval_us == 0 ? MIN_INTERVAL_US : demands->interval_us * 2;
    if (demands->interval_us > max_interval_us) demands->interval_us = max_interval_us;
    long long interval =
        demands->demand_pending ? max_time(max_interval_us, PENDING_INTERVAL_US) : demands->interval_us;
    demands->next_scan_us = max_time(now + interval, demands->earliest_us);
}

static bool is_early_scan_due(const struct demands *demands, long long now) {
    return demands->early_scan_us != 0 && now >= demands->early_scan_us;
}

void demands_work(struct demands *demands, const struct plan *plan, const struct ends *ends,
                  const struct streams *streams) {
    long long now = now_us();
    record_arrivals(demands, streams, now);
    record_output(demands, streams, now);
    bool regular = now >= demands->next_scan_us;
    if (!may_send(streams) || (!regular && !is_early_scan_due(demands, now))) return;
    long long used_us = cpu_time_us();
    demands->demand_pending = true;
    for (int i = 0; i < plan->channel_count; i++) {
        const struct channel *channel = &streams->channels[i];
        struct scan scan = {.demands = demands,
                            .plan = plan,
                            .ends = ends,
                            .channel = channel,
                            .early = !regular,
                            .now = now};
        if (is_demand_driven(channel))
            demands->demand_pending =
                scan_channel(&scan, &demands->channels[i], &ends->guest_ends[i]) && demands->demand_pending;
    }
    schedule_next_scan(demands, cpu_time_us() - used_us, !regular);
}

long long demands_timeout_us(const struct demands *demands, const struct streams *streams) {
    bool limited = false;
    for (int i = 0; i < streams->count; i++) limited |= is_demand_driven(&streams->channels[i]);
    if (!limited || !may_send(streams)) return -1;
    long long next_us = demands->early_scan_us != 0 && demands->early_scan_us < demands->next_scan_us
                            ? demands->early_scan_us
                            : demands->next_scan_us;
    return max_time(next_us - now_us(), 0);
}

void demands_rewind(struct demands *demands) {
    for (int i = 0; i < MAX_CHANNELS; i++) demands->channels[i].due = demands->channels[i].bytes > 0;
}

void demands_send(struct demands *demands, struct relay *relay) {
    for (int i = 0; i < relay->streams.count && may_send(&relay->streams); i++) {
        struct channel_demand *demand = &demands->channels[i];
        unsigned char payload[15];
        if (!demand->due) continue;
        unsigned char *at = write_u16(payload, relay->streams.channels[i].id);
        at = write_u64(at, relay->streams.channels[i].receiver.received);
        write_u8(write_u32(at, (uint32_t)demand->bytes), demand->by_line);
        queue_frame(&relay->connection, FRAME_DEMAND, payload, sizeof payload, NULL, 0);
        demand->due = false;
    }
}
