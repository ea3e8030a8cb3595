/*
 * Client for commands such as krgadm and migrate, which run inside the local agent (krgd) to avoid the
 * startup time of Node.js. Sends the command line over command.sock and prints the streamed output. If the
 * agent cannot run the command, a standalone Node.js process runs it instead. The server is
 * agent/api/services/command-server.ts.
 */
#include "commands/common/agent-command.h"

#include "base/agent/control.h"
#include "base/io/status-line.h"
#include "base/process/exec-command.h"
#include "base/system/errors.h"
#include "commands/common/agent-socket.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* A command may take minutes, but the agent sends a heartbeat every second. */
static const int HEARTBEAT_TIMEOUT_S = 5;
enum { MAX_REQUEST_BYTES = 512, MAX_RESPONSE_BYTES = 1 << 26 };

void exec_standalone(const char *name, char **arguments) {
    size_t count = 0;
    while (arguments[count] != NULL) count++;
    char **args = calloc(count + 2, sizeof *args);
    if (args == NULL) die(EXIT_REFUSED, "cannot allocate a buffer: %m");
    args[0] = (char *)(uintptr_t)name;
    memcpy(args + 1, arguments, count * sizeof *args);
    exec_package_script("dist/cli/standalone/main.js", args);
}

static void print(int fd, const unsigned char *bytes, size_t size) {
    signal(SIGPIPE, SIG_IGN);
    while (size > 0) {
        ssize_t count = write(fd, bytes, size);
        if (count < 0 && errno == EPIPE) exit(0); /* `krgps | head -1` is not an error */
        if (count < 0 && errno != EINTR) die(EXIT_REFUSED, "cannot write to stdout: %m");
        if (count > 0) bytes += count, size -= (size_t)count;
    }
}

void run_command_in_agent(const char *name, char **arguments) {
    struct winsize size = {0};
    struct frame frame;
    ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    CommandRequest *request = CONTROL(command_request, .name = control_string(name), .args = arguments,
                                      .parent_pid = getppid(), .columns = size.ws_col, .rows = size.ws_row);
    while (arguments[request->n_args] != NULL) request->n_args++;
    const char *socket_override = getenv("KRG_SOCKET");
    bool standalone = command_request__get_packed_size(request) > MAX_REQUEST_BYTES ||
                      (socket_override != NULL && *socket_override != '\0');
    int agent = standalone ? -1 : connect_to_agent("command.sock", HEARTBEAT_TIMEOUT_S);
    /*
     * Wait for a first heartbeat before sending the request. A hung agent could otherwise run the request
     * later, after the standalone fallback has already done so.
     */
    if (agent < 0 || !receive_frame(agent, MAX_RESPONSE_BYTES, &frame)) exec_standalone(name, arguments);
    if (!send_control(agent, FRAME_COMMAND, request)) exec_standalone(name, arguments);
    while (receive_frame(agent, MAX_RESPONSE_BYTES, &frame)) {
        if (frame.type != FRAME_HEARTBEAT)
            show_status(frame.type == FRAME_STATUS_LINE ? (const char *)frame.payload : "");
        if (frame.type == FRAME_COMMAND_EXIT) exit(UNPACK_OR_DIE(command_exit, &frame)->code);
        if (frame.type == FRAME_RUN_STANDALONE) exec_standalone(name, arguments);
        if (frame.type == FRAME_STDOUT) print(STDOUT_FILENO, frame.payload, frame.size);
        if (frame.type == FRAME_STDERR) print(STDERR_FILENO, frame.payload, frame.size);
    }
    show_status("");
    if (errno == EAGAIN) die(EXIT_REFUSED, "the agent on this node is not responding");
    die(EXIT_REFUSED, "lost the connection to the agent before it replied; check krgadm log for the outcome");
}
