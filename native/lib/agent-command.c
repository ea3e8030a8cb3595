/*
 * Client for commands such as krgadm and migrate, which run inside the local agent (krgd) to avoid the
 * startup time of Node.js. Sends the command line over command.sock and prints the streamed output. If the
 * agent cannot run the command, a standalone Node.js process runs it instead. The server is
 * agent/api/services/command-server.ts.
 */
#include "lib/agent-command.h"

#include "lib/agent-socket.h"
#include "lib/errors.h"
#include "lib/exec-command.h"
#include "lib/frames.h"
#include "lib/status-line.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* A command may take minutes, but the agent sends a heartbeat every second. */
static const int HEARTBEAT_TIMEOUT_S = 5;
enum { MAX_REQUEST_BYTES = 512, MAX_RESPONSE_BYTES = 1 << 26 };

/* Reply types, given by the first byte of each message from the agent. */
enum {
    REPLY_HEARTBEAT = 'a',
    REPLY_STDOUT = 'o',
    REPLY_STDERR = 'e',
    REPLY_PROGRESS = 'p',
    REPLY_STATUS = 's',
    REPLY_RUN_STANDALONE = 'x'
};

void exec_standalone(const char *name, char **arguments) {
    size_t count = 0;
    while (arguments[count] != NULL) count++;
    char **args = calloc(count + 2, sizeof *args);
    if (args == NULL) die(EXIT_REFUSED, "cannot allocate a buffer: %m");
    args[0] = (char *)(uintptr_t)name;
    memcpy(args + 1, arguments, count * sizeof *args);
    exec_package_script("dist/cli/standalone/main.js", args);
}

/*
 * Builds the request: a u32 length followed by NUL-terminated strings (terminal columns and rows, parent PID,
 * command name and arguments). Returns the total size, or 0 if the request exceeds the agent's limit.
 */
static size_t write_request(char request[MAX_REQUEST_BYTES], const char *name, char **arguments) {
    struct winsize size = {0};
    char columns[12] = "", rows[12] = "", parent[12];
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0) {
        snprintf(columns, sizeof columns, "%u", size.ws_col);
        snprintf(rows, sizeof rows, "%u", size.ws_row);
    }
    snprintf(parent, sizeof parent, "%d", getppid());
    const char *head[] = {columns, rows, parent, name};
    uint32_t length = sizeof length;
    for (size_t i = 0; i < 4 || arguments[i - 4] != NULL; i++) {
        const char *argument = i < 4 ? head[i] : arguments[i - 4];
        size_t bytes = strlen(argument) + 1;
        if (length + bytes > MAX_REQUEST_BYTES) return 0;
        memcpy(request + length, argument, bytes);
        length += (uint32_t)bytes;
    }
    uint32_t payload_length = length - (uint32_t)sizeof length;
    memcpy(request, &payload_length, sizeof payload_length);
    return length;
}

static void print(int fd, const char *bytes, size_t size) {
    signal(SIGPIPE, SIG_IGN);
    while (size > 0) {
        ssize_t count = write(fd, bytes, size);
        if (count < 0 && errno == EPIPE) exit(0); /* `krgps | head -1` is not an error */
        if (count < 0 && errno != EINTR) die(EXIT_REFUSED, "cannot write to stdout: %m");
        if (count > 0) bytes += count, size -= (size_t)count;
    }
}

/* Returns the next message, which the caller frees, or NULL on a timeout, an error or an empty message. */
static char *receive_reply(int agent, size_t *size) {
    char *message = receive_message(agent, MAX_RESPONSE_BYTES, size);
    return message != NULL && *size > 0 ? message : NULL;
}

void run_command_in_agent(const char *name, char **arguments) {
    char request[MAX_REQUEST_BYTES];
    size_t size, length = write_request(request, name, arguments);
    const char *socket_override = getenv("KRG_SOCKET");
    bool standalone = length == 0 || (socket_override != NULL && *socket_override != '\0');
    int agent = standalone ? -1 : connect_to_agent("command.sock", HEARTBEAT_TIMEOUT_S);
    /*
     * Wait for a first heartbeat before sending the request. A hung agent could otherwise run the request
     * later, after the standalone fallback has already done so.
     */
    if (agent < 0 || receive_reply(agent, &size) == NULL) exec_standalone(name, arguments);
    if (send(agent, request, length, MSG_NOSIGNAL) != (ssize_t)length) exec_standalone(name, arguments);
    for (char *message; (message = receive_reply(agent, &size)) != NULL; free(message)) {
        if (*message != REPLY_HEARTBEAT) show_status(*message == REPLY_PROGRESS ? message + 1 : "");
        if (*message == REPLY_STATUS) exit(atoi(message + 1));
        if (*message == REPLY_RUN_STANDALONE) exec_standalone(name, arguments);
        if (*message == REPLY_STDOUT || *message == REPLY_STDERR)
            print(*message == REPLY_STDOUT ? STDOUT_FILENO : STDERR_FILENO, message + 1, size - 1);
    }
    show_status("");
    if (errno == EAGAIN) die(EXIT_REFUSED, "the agent on this node is not responding");
    die(EXIT_REFUSED, "lost the connection to the agent before it replied; check krgadm log for the outcome");
}
