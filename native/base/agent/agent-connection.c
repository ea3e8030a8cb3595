/*
 * The control socket of a daemon that outlives the agent (krgd), such as krg-pages or krg-homefs. The daemon
 * listens and serves one agent connection at a time. The agent may disconnect and reconnect, for example
 * after a restart.
 */
#include "base/agent/agent-connection.h"

#include "base/io/byte-queue.h"
#include "base/io/root-socket.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * Forks, and returns in the child. The parent exits with status 0 when the child writes a byte to the
 * returned descriptor, and with a failure if the child exits first.
 */
static int fork_daemon(void) {
    int ends[2];
    char byte;
    pid_t child = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (child < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (child == 0) return ends[1];
    close(ends[1]);
    _exit(read(ends[0], &byte, 1) == 1 ? 0 : EXIT_REFUSED);
}

void agent_prepare(struct agent *agent) {
    const int ready = fork_daemon();
    agent->connection.fd = -1;
    agent->listener = listen_at_env_address();
    if (agent->listener < 0)
        die(EXIT_REFUSED, "cannot listen: %s",
            errno == EADDRINUSE ? "another instance is already running" : strerror(errno));
    if (write(ready, "", 1) != 1) die(EXIT_REFUSED, "cannot report the start: %m");
    detach_daemon(&agent->listener, 1);
    /*
     * Raise the limit, because poll(2) accepts at most RLIMIT_NOFILE entries, and krg-pages needs a
     * descriptor for each process that a migrated program forks.
     */
    raise_descriptor_limit();
    signal(SIGPIPE, SIG_IGN);
}

void agent_watch(const struct agent *agent, struct pollfd *pollfds) {
    short write_events = agent->connection.output.length > 0 ? POLLOUT : 0;
    pollfds[0] = (struct pollfd){.fd = agent->listener, .events = POLLIN};
    pollfds[1] = (struct pollfd){.fd = agent->connection.fd, .events = (short)(POLLIN | write_events)};
}

bool agent_receive(struct agent *agent, const struct pollfd *pollfds, frame_handler *handle, void *context) {
    bool is_new = false;
    for (int fd; pollfds[0].revents != 0 && (fd = accept_root(agent->listener)) >= 0; is_new = true)
        connection_open(&agent->connection, fd);
    if (is_new || pollfds[1].revents != 0) receive_frames(&agent->connection, handle, context);
    agent->ever_connected = agent->ever_connected || is_new;
    return is_new && is_connected(&agent->connection);
}

bool has_agent_disconnected(const struct agent *agent) {
    return agent->ever_connected && !is_connected(&agent->connection);
}

void agent_queue(struct agent *agent, enum frame_type type, const void *message) {
    queue_control(&agent->connection, type, message);
}

void agent_queue_text(struct agent *agent, enum frame_type type, const char *text) {
    agent_queue(agent, type, CONTROL(failure, .reason = control_string(text)));
}

void agent_flush(struct agent *agent) {
    flush_frames(&agent->connection);
}

void agent_send_final(struct agent *agent, enum frame_type type, const char *text) {
    agent_queue_text(agent, type, text);
    for (int i = 0; i < 10 && is_connected(&agent->connection); i++) {
        flush_frames(&agent->connection);
        if (agent->connection.output.length == 0) return;
        poll(&(struct pollfd){.fd = agent->connection.fd, .events = POLLOUT}, 1, 100);
    }
}
