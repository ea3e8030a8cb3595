/* Sends the relay's requests to the shim's privileged monitor, and waits for the replies; see monitor.h. */
#include "guests/shim/monitor-calls.h"

#include "base/io/passed-descriptor.h"
#include "base/system/errors.h"
#include "guests/shim/monitor.h"

#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

static struct shim *unsplit_shim;
static int monitor_socket = -1;
static long long monitor_cpu_time_us;

void monitor_prepare(struct shim *shim) {
    unsplit_shim = shim;
}

static void wait_for_monitor(void) {
    while (poll(&(struct pollfd){.fd = monitor_socket, .events = POLLIN}, 1, -1) < 0) continue;
}

/*
 * The monitor must exit before the relay. When the connection closes, the agent may start another shim that
 * needs the monitor's PID.
 */
static void stop_monitor(void) {
    shutdown(monitor_socket, SHUT_WR);
    wait_for_monitor();
}

void monitor_connect(int socket) {
    monitor_socket = socket;
    atexit(stop_monitor);
}

/* Returns the descriptor that accompanies the reply, or -1. */
static int call(const struct monitor_request *request, struct monitor_reply *reply) {
    int fd;
    if (monitor_socket < 0) return perform_request(unsplit_shim, request, reply);
    if (send_with_fd(monitor_socket, request, sizeof *request, -1) != 0) _exit(EXIT_REFUSED);
    wait_for_monitor();
    if (receive_with_fd(monitor_socket, reply, sizeof *reply, &fd) != 0) _exit(EXIT_REFUSED);
    return fd;
}

static struct monitor_reply query(const struct monitor_request *request) {
    struct monitor_reply reply;
    call(request, &reply);
    return reply;
}

void monitor_do(enum monitor_operation operation) {
    query(&(struct monitor_request){.operation = operation});
}

pid_t monitor_wait(int *status, uint32_t *peak_kib) {
    struct monitor_reply reply = query(&(struct monitor_request){.operation = MONITOR_WAIT});
    *status = reply.wait_status;
    *peak_kib = reply.peak_kib;
    return reply.pid;
}

struct process_facts monitor_inspect(uint32_t pid) {
    struct monitor_reply reply = query(&(struct monitor_request){.operation = MONITOR_INSPECT, .pid = pid});
    return reply.ok ? reply.facts : (struct process_facts){.user = (uid_t)-1};
}

void monitor_signal(uint32_t pid, const struct delivered_signal *delivered) {
    query(&(struct monitor_request){.operation = MONITOR_SIGNAL, .pid = pid, .signal = *delivered});
}

void monitor_signal_group(const struct group_recipients *recipients,
                          const struct delivered_signal *delivered) {
    query(&(struct monitor_request){
        .operation = MONITOR_SIGNAL_GROUP, .signal = *delivered, .recipients = *recipients});
}

int monitor_open_guest_end(const struct channel *channel) {
    struct monitor_reply reply;
    return call(&(struct monitor_request){.operation = MONITOR_OPEN_GUEST_END, .channel_id = channel->id},
                &reply);
}

int monitor_start_offset_keeper(void) {
    struct monitor_reply reply;
    return call(&(struct monitor_request){.operation = MONITOR_START_OFFSET_KEEPER}, &reply);
}

struct monitor_reply monitor_scan(enum monitor_operation operation, const struct channel *channel) {
    struct monitor_reply reply =
        query(&(struct monitor_request){.operation = operation, .channel_id = channel->id});
    monitor_cpu_time_us += reply.cpu_time_us;
    return reply;
}

long long own_cpu_time_us(void) {
    struct timespec used;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return (long long)used.tv_sec * 1000000 + used.tv_nsec / 1000;
}

long long shim_cpu_time_us(void) {
    return own_cpu_time_us() + monitor_cpu_time_us;
}
