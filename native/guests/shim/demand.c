/*
 * Demand-driven reads of shared input. This code runs in the shim, the parent of a migrated process tree (the
 * guest) on the remote node.
 *
 * An input is shared if other processes on the home node read from the same pipe, socket or terminal. Reading
 * ahead would steal their data, so the home node reads only as much as the shim requests in a DEMAND frame.
 * The kernel does not report when a program starts to read, so the shim periodically scans the guest's
 * threads for a blocked read. See docs/design/streams-and-signals.md.
 */
#include "guests/shim/demand.h"

#include "base/agent/frames.h"
#include "base/system/clock.h"
#include "guests/shim/monitor-calls.h"

#include <stdbool.h>
#include <sys/ioctl.h>
#include <termios.h>

/*
 * Activity measurement, for a guest that reads without blocking and is therefore never seen waiting for
 * input.
 */
static const long long ACTIVITY_INTERVAL_US = 100000;
/*
 * A program that keeps checking for input is either scheduled at least this often, or computes between checks
 * and uses at least 1/ACTIVE_CPU_DIVISOR of a CPU.
 */
static const uint64_t ACTIVE_SLICES_PER_S = 10;
static const uint64_t ACTIVE_CPU_DIVISOR = 20;

bool is_active(struct activity *activity, const struct channel *channel, long long now) {
    uint64_t elapsed = (uint64_t)(now - activity->measured_us);
    if (activity->measured_us != 0 && elapsed < (uint64_t)ACTIVITY_INTERVAL_US) return activity->busy;
    const struct cpu_usage usage = monitor_scan(MONITOR_READ_CPU_USAGE, channel).cpu_usage;
    /*
     * The sums decrease when a thread exits. The unsigned differences then wrap around, which correctly
     * counts as activity.
     */
    bool runs_often = (usage.time_slices - activity->time_slices) * 1000000 / elapsed >= ACTIVE_SLICES_PER_S;
    bool runs_long = (usage.run_ns - activity->run_ns) / 1000 >= elapsed / ACTIVE_CPU_DIVISOR;
    activity->busy = activity->measured_us != 0 && (runs_often || runs_long);
    activity->measured_us = now;
    activity->time_slices = usage.time_slices;
    activity->run_ns = usage.run_ns;
    return activity->busy;
}

/*
 * The largest request for a program that waits in poll, select or epoll, where the size of the next read is
 * unknown. The shim requests one byte until the program has shown that it reads all available input.
 */

enum { MAX_POLL_BYTES = 65536 };

/*
 * The request size stays at one byte until the program has read this much in total. A program that wants only
 * a short answer or record thus never causes read-ahead.
 */
static const uint64_t GROW_AFTER_BYTES = 64;

/*
 * Adjusts the request size after the program has consumed one reply. If a single read call consumed the whole
 * reply, the program's buffer may be larger, so the size doubles. If several calls were needed, the buffer is
 * smaller, so the size is halved and capped.
 */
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

size_t next_poll_size(struct poll_size *size, const struct channel *channel) {
    uint64_t received = channel->receiver.received;
    if (size->bytes == 0) size->bytes = 1, size->max_bytes = MAX_POLL_BYTES;
    const struct monitor_reply reader = monitor_scan(MONITOR_READ_IO_COUNTERS, channel);
    if (!reader.ok) return size->bytes;
    if (size->process == reader.pid && received > size->received)
        adapt_poll_size(size, received - size->received,
                        reader.io_counters.read_calls - size->counters.read_calls,
                        reader.io_counters.read_bytes - size->counters.read_bytes);
    size->process = reader.pid;
    size->received = received;
    size->counters = reader.io_counters;
    return size->bytes;
}

/* The periodic scan for threads that are blocked on a shared input. */

/*
 * Request size for a program that polls a terminal. One read returns only the available input: one line, or
 * the keys typed so far.
 */
static const size_t TERMINAL_POLL_BYTES = 4096;

/*
 * The scan interval doubles from MIN_INTERVAL_US to MAX_INTERVAL_US. While a demand is pending at the home
 * node, a scan only has to notice that the guest has stopped waiting, so the longer PENDING_INTERVAL_US
 * applies.
 */
static const long long MIN_INTERVAL_US = 100, MAX_INTERVAL_US = 20000, PENDING_INTERVAL_US = 50000;
/*
 * A program that has just written is likely to read as soon as it runs again. Output therefore triggers
 * additional early scans, whose interval doubles between these bounds.
 */
static const long long EARLY_MIN_INTERVAL_US = 50, EARLY_MAX_INTERVAL_US = 6400;
/*
 * After QUIET_AFTER_US without a change, the scan interval may grow to QUIET_INTERVAL_US. Scans use at most
 * 1/QUIET_CPU_DIVISOR of a CPU, or 1/EAGER_CPU_DIVISOR in the first second after a change. A change is a new
 * or withdrawn demand, or the arrival of input.
 */
static const long long QUIET_AFTER_US = 10000000, QUIET_INTERVAL_US = 100000;
static const long long EAGER_FOR_US = 1000000, EAGER_CPU_DIVISOR = 8, QUIET_CPU_DIVISOR = 100;
static const long long NONBLOCKING_RECHECK_US = 1000000;

/* The context of one scan of one channel. */
struct scan {
    struct demands *demands;
    const struct ends *ends;
    const struct channel *channel;
    struct read_demand blocked_read;
    bool early;
    long long now;
};

static bool is_demand_driven(const struct channel *channel) {
    const struct receiver *receiver = &channel->receiver;
    return channel->shared && receiver->exists && !receiver->eof && !receiver->reader_closed &&
           channel->io.fd >= 0;
}

/* Returns whether the guest has read all input that has arrived on the channel. */
static bool has_consumed_input(const struct channel *channel, const struct pty *pty) {
    const struct receiver *receiver = &channel->receiver;
    int unread = 0;
    if (receiver->ring.length > 0 || receiver->marks.count > 0) return false;
    if (channel->kind == KIND_TTY) return pty_is_input_consumed(pty);
    return ioctl(channel->io.fd, channel->io.socket ? TIOCOUTQ : FIONREAD, &unread) == 0 && unread == 0;
}

/*
 * Returns whether the guest's reads can return without blocking. A terminal qualifies in non-canonical mode,
 * which shows that the program expects the keys. Any other input needs O_NONBLOCK or O_ASYNC on the
 * descriptor.
 */
static bool may_read_without_blocking(struct scan *scan, struct channel_demand *demand) {
    if (scan->channel->kind == KIND_TTY) return (scan->ends->pty.settings.local & ICANON) == 0;
    if (demand->nonblocking_checked_us == 0 ||
        scan->now - demand->nonblocking_checked_us >= NONBLOCKING_RECHECK_US) {
        demand->nonblocking = monitor_scan(MONITOR_IS_NONBLOCKING, scan->channel).ok;
        demand->nonblocking_checked_us = scan->now;
    }
    return demand->nonblocking;
}

static bool reads_without_blocking(struct scan *scan, struct channel_demand *demand) {
    const struct kernel_termios *settings = &scan->ends->pty.settings;
    /*
     * Wait until the scan interval has reached its maximum, because the guest may not have reached its
     * blocking read yet.
     */
    if (scan->demands->interval_us < MAX_INTERVAL_US && demand->bytes == 0) return false;
    if (!may_read_without_blocking(scan, demand)) return false;
    bool never_waits = scan->channel->kind == KIND_TTY && settings->characters[VMIN] == 0;
    return never_waits || is_active(&scan->demands->activity, scan->channel, scan->now);
}

static size_t current_demand_bytes(struct scan *scan, struct channel_demand *demand) {
    scan->blocked_read = monitor_scan(MONITOR_FIND_READER, scan->channel).demand;
    if (scan->blocked_read.bytes == 0 && reads_without_blocking(scan, demand))
        scan->blocked_read = (struct read_demand){.bytes = 1, .polled = true};
    if (!scan->blocked_read.polled) return scan->blocked_read.bytes;
    if (scan->channel->kind == KIND_TTY) return TERMINAL_POLL_BYTES;
    if (demand->bytes > 0) return demand->bytes;
    return next_poll_size(&demand->polled, scan->channel);
}

/*
 * If a previous reader is known, an early scan proceeds only if that reader is waiting again. That check is
 * cheap, whereas checking for unread input and visiting all threads costs many times more.
 */
static bool should_scan(struct scan *scan) {
    if (!scan->early) return true;
    const struct monitor_reply last_reader = monitor_scan(MONITOR_CHECK_LAST_READER, scan->channel);
    return last_reader.pid <= 0 || last_reader.demand.bytes > 0;
}

/*
 * Updates the demand of one channel. Returns true if the guest is waiting for input, in which case the home
 * node has or will get the demand and the next scan is not urgent.
 */
static bool scan_channel(struct scan *scan, struct channel_demand *demand) {
    if (!should_scan(scan) || !has_consumed_input(scan->channel, &scan->ends->pty)) return false;
    size_t bytes = current_demand_bytes(scan, demand);
    /* Many programs treat the result of one read(2) as one command, so request a whole line. */
    bool by_line = scan->blocked_read.polled && scan->channel->kind != KIND_TTY;
    bool is_new = bytes != demand->bytes || by_line != demand->by_line;
    if (is_new) scan->demands->changed_us = scan->now;
    demand->due |= is_new;
    demand->bytes = bytes;
    demand->by_line = by_line;
    return bytes > 0;
}

/* Clears the demand of each channel on which data has arrived since the demand was made. */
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
    /* Further output does not postpone an early scan that is already scheduled. */
    if (demands->early_scan_us == 0)
        demands->early_scan_us = max_time(now + EARLY_MIN_INTERVAL_US, demands->earliest_us);
}

static void schedule_early_scan(struct demands *demands, long long now) {
    demands->early_interval_us *= 2;
    bool over = demands->demand_pending || demands->early_scan_us == 0 ||
                demands->early_interval_us > EARLY_MAX_INTERVAL_US;
    demands->early_scan_us = over ? 0 : max_time(now + demands->early_interval_us, demands->earliest_us);
}

/*
 * Schedules the next scans. An early scan does not change the regular interval, because that interval
 * measures how long the guest has not been seen waiting.
 */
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
    /* The cost is measured in CPU time, because on a busy machine a scan takes longer without costing more.
     */
    long long used_us = shim_cpu_time_us();
    demands->demand_pending = true;
    for (int i = 0; i < plan->channel_count; i++) {
        const struct channel *channel = &streams->channels[i];
        struct scan scan = {
            .demands = demands, .ends = ends, .channel = channel, .early = !regular, .now = now};
        if (is_demand_driven(channel))
            demands->demand_pending = scan_channel(&scan, &demands->channels[i]) && demands->demand_pending;
    }
    schedule_next_scan(demands, shim_cpu_time_us() - used_us, !regular);
}

long long demands_timeout_us(const struct demands *demands, const struct streams *streams) {
    bool has_shared_input = false;
    for (int i = 0; i < streams->count; i++) has_shared_input |= is_demand_driven(&streams->channels[i]);
    if (!has_shared_input || !may_send(streams)) return -1;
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
