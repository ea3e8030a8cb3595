/*
 * krgrun's side of the line protocol with the local agent (krgd) on run.sock, including the handshake for
 * launching the command on another node. After a remote launch, krgrun executes the deputy, which relays the
 * remote command's streams, signals and exit status. The server is
 * agent/scheduling/remote-exec/run-server.ts.
 */
#include "krgrun/krgrun.h"

#include "lib/agent-absence.h"
#include "lib/errors.h"
#include "lib/pairs.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

static const char SOCKET_PATH[] = "/run/krg/run.sock";
static const int REPLY_TIMEOUT_S = 30;

static void set_timeout(const struct agent_client *client, int seconds) {
    struct timeval timeout = {.tv_sec = seconds};
    setsockopt(client->fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    setsockopt(client->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
}

uint64_t change_signal_mask(uint64_t signals, int how) {
    uint64_t before = 0;
    syscall(SYS_rt_sigprocmask, how, &signals, &before, sizeof signals);
    return before;
}

bool open_agent_client(struct agent_client *client) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    strcpy(address.sun_path, SOCKET_PATH);
    client->length = 0;
    client->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (client->fd < 0) return fail("cannot create a socket: %m");
    set_timeout(client, REPLY_TIMEOUT_S);
    if (connect(client->fd, (struct sockaddr *)&address, sizeof address) == 0) return true;
    if (errno == ENOENT || errno == ECONNREFUSED) return fail("%s", explain_absent_agent());
    return fail("cannot connect to the agent at %s: %m", SOCKET_PATH);
}

void close_agent_client(struct agent_client *client) {
    if (client->fd >= 0) close(client->fd);
    client->fd = -1;
}

bool send_to_agent(const struct agent_client *client, const void *bytes, size_t size) {
    const char *at = bytes;
    while (size > 0) {
        ssize_t count = send(client->fd, at, size, MSG_NOSIGNAL);
        if (count < 0 && errno == EINTR) continue;
        if (count < 0) return false;
        at += count;
        size -= (size_t)count;
    }
    return true;
}

bool receive_line(struct agent_client *client, char line[LINE_BYTES]) {
    char *end;
    while ((end = memchr(client->input, '\n', client->length)) == NULL) {
        if (client->length == LINE_BYTES) return fail("the agent's reply is too long");
        ssize_t count = read(client->fd, client->input + client->length, LINE_BYTES - client->length);
        if (count < 0 && errno == EINTR) continue;
        if (count < 0 && errno == EAGAIN) return fail("timed out waiting for the agent's reply");
        if (count <= 0) return false;
        client->length += (size_t)count;
    }
    size_t size = (size_t)(end - client->input);
    memcpy(line, client->input, size);
    line[size] = '\0';
    client->length -= size + 1;
    memmove(client->input, end + 1, client->length);
    return true;
}

/* Longer than the agent's own timeouts for a launch. */
static const int LAUNCH_TIMEOUT_S = 120;

static void parse_deputy_setting(struct deputy_config *deputy_config, const char *line) {
    const char *value;
    if ((value = value_of(line, "record")) != NULL) deputy_config->record = strdup(value);
    else if ((value = value_of(line, "deputy")) != NULL) deputy_config->deputy = strdup(value);
    else if ((value = value_of(line, "address")) != NULL) deputy_config->address = strdup(value);
    else if ((value = value_of(line, "channels")) != NULL) deputy_config->channels = strdup(value);
    else if ((value = value_of(line, "kept")) != NULL) deputy_config->kept_fds = strdup(value);
}

/*
 * Reads `key=value` lines up to an empty line. The agent sends these settings before committing the launch,
 * so that krgrun does not depend on the agent after the commit.
 */
static bool receive_deputy_config(struct agent_client *client, struct deputy_config *deputy_config) {
    char line[LINE_BYTES];
    *deputy_config = (struct deputy_config){0};
    do {
        if (!receive_line(client, line)) return false;
        parse_deputy_setting(deputy_config, line);
    } while (line[0] != '\0');
    bool complete = deputy_config->record != NULL && deputy_config->deputy != NULL &&
                    deputy_config->address != NULL && deputy_config->channels != NULL &&
                    deputy_config->kept_fds != NULL;
    return (complete && access(deputy_config->deputy, X_OK) == 0) ||
           fail("cannot execute the deputy: %s",
                complete ? deputy_config->deputy : "the agent sent incomplete settings");
}

static char *format_variable(const char *name, const char *value) {
    char *text = NULL;
    if (asprintf(&text, "%s=%s", name, value) < 0)
        die(EXIT_REFUSED, "cannot execute the deputy: out of memory");
    return text;
}

void become_deputy(const struct deputy_config *deputy_config, char *const *command, const char *name) {
    char number[16];
    const char *slash = strrchr(name, '/');
    snprintf(number, sizeof number, "%d", getpid());
    char *environment[] = {format_variable("KRG_DEPUTY", number),
                           format_variable("KRG_ADDRESS", deputy_config->address),
                           format_variable("KRG_CHANNELS", deputy_config->channels),
                           format_variable("KRG_KEPT", deputy_config->kept_fds),
                           format_variable("KRG_OWN_GROUP", "1"),
                           format_variable("KRG_COMM", slash == NULL ? name : slash + 1),
                           NULL};
    execve(deputy_config->deputy, command, environment);
    die(EXIT_REFUSED, "cannot execute the deputy %s: %m", deputy_config->deputy);
}

static bool send_launch_state(const struct agent_client *client, char *const *command,
                              const struct launch_origin *origin) {
    char header[48];
    size_t size = 0;
    char *state = serialize_launch_state(command, origin, &size);
    int length = snprintf(header, sizeof header, "program %zu\n", state == NULL ? 0 : size);
    return send_to_agent(client, header, (size_t)length) &&
           (state == NULL || send_to_agent(client, state, size));
}

bool launch_remotely(struct agent_client *client, char *const *command, const struct launch_origin *origin,
                     struct deputy_config *deputy_config, char reply[LINE_BYTES]) {
    reply[0] = '\0';
    set_timeout(client, LAUNCH_TIMEOUT_S);
    if (!send_launch_state(client, command, origin) || !receive_line(client, reply)) return false;
    if (strcmp(reply, "ready") != 0) return false;
    reply[0] = '\0';
    if (!receive_deputy_config(client, deputy_config)) return false;
    /*
     * Until this point, a signal kills krgrun and cancels the launch. From now on, signals stay pending, so
     * that the command receives them.
     */
    change_signal_mask(~0ULL, SIG_SETMASK);
    send_to_agent(client, "waiting\n", strlen("waiting\n"));
    if (receive_line(client, reply)) return strcmp(reply, "away") == 0;
    /*
     * If the agent has died, no commit can follow. The record file exists exactly if the agent committed the
     * launch before dying.
     */
    return *failure() == '\0' && access(deputy_config->record, F_OK) == 0;
}
