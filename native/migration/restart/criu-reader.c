/* The unprivileged child of krg-restart that parses CRIU's messages and log; see criu-reader.h. */
#include "migration/restart/criu-reader.h"

#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MAX_LOG_LINES = 1000 }; /* a user's CRIU can make the log arbitrarily large */

/* Runs `parse` in a confined child that has only the descriptors `input` and `output`. */
static struct criu_reader start_reader(int input, void (*parse)(int input, int output)) {
    static const struct syscall_rule RULES[] = {ALLOW(recvfrom)};
    int parent_end, child_end;
    if (!swrk_pair(&parent_end, &child_end)) die(EXIT_REFUSED, "cannot create a socket: %m");
    pid_t pid = fork();
    if (pid < 0) warn("cannot fork: %m"); /* the caller sees end of file, and cleans up */
    if (pid == 0) {
        prctl(PR_SET_NAME, "krg-criu-reader");
        setsid(); /* the job control signals of the user's terminal must not stop the reader */
        if (!enter_empty_root(SHIM_UID)) die(EXIT_REFUSED, "%s", failure());
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        close_all_except(0, (int[]){input, child_end}, 2);
        if (ALLOW_ONLY_SYSCALLS(RULES)) parse(input, child_end);
        _exit(0);
    }
    close(child_end);
    return (struct criu_reader){.pid = pid, .socket = parent_end};
}

static bool receive_result(const struct criu_reader *reader, void *result, size_t size) {
    ssize_t count;
    do count = recv(reader->socket, result, size, 0);
    while (count < 0 && errno == EINTR);
    return count == (ssize_t)size;
}

void stop_criu_reader(const struct criu_reader *reader) {
    close(reader->socket);
    if (reader->pid < 0) return;
    kill(reader->pid, SIGKILL);
    while (waitpid(reader->pid, NULL, 0) < 0 && errno == EINTR) continue;
}

/*
 * A restore sends one message for each of CRIU's few stages. The limit keeps a user's CRIU from occupying
 * this process and its parent, which run outside the user's cgroup.
 */
enum { MAX_MESSAGES = 256 };

static void parse_messages(int input, int output) {
    static unsigned char message[CRIU_MAX_BYTES];
    struct criu_response response;
    ssize_t size;
    for (int count = 0; count < MAX_MESSAGES && (size = recv(input, message, sizeof message, 0)) > 0; count++)
        if (parse_criu_response(message, (size_t)size, &response) &&
            write(output, &response, sizeof response) < 0)
            return;
}

struct criu_reader start_criu_reader(int criu_socket) {
    return start_reader(criu_socket, parse_messages);
}

bool receive_criu_response(const struct criu_reader *reader, struct criu_response *response) {
    unsigned char success;
    if (!receive_result(reader, response, sizeof *response)) return false;
    /* A compromised reader could send any bytes. */
    memcpy(&success, &response->success, sizeof success);
    response->success = success != 0;
    response->stage[sizeof response->stage - 1] = '\0';
    return true;
}

static void parse_log(int input, int output) {
    char line[1024], text[CRIU_ERROR_BYTES] = "";
    FILE *log = fdopen(input, "r");
    for (int i = 0; i < MAX_LOG_LINES && log != NULL && fgets(line, sizeof line, log) != NULL; i++) {
        const char *error = strstr(line, "Error (");
        const char *message = error == NULL ? NULL : strstr(error, "): ");
        if (message == NULL || strstr(line, "RLIMIT_NOFILE for self") != NULL) continue;
        snprintf(text, sizeof text, "%.*s", (int)strcspn(message + 3, "\n"), message + 3);
        write(output, text, sizeof text);
        return;
    }
}

void read_criu_error(int log, char text[CRIU_ERROR_BYTES]) {
    bool has_error = false;
    if (log >= 0) {
        const struct criu_reader reader = start_reader(log, parse_log);
        has_error = receive_result(&reader, text, CRIU_ERROR_BYTES);
        stop_criu_reader(&reader);
    }
    if (!has_error) strcpy(text, "CRIU logged no error");
    text[CRIU_ERROR_BYTES - 1] = '\0';
    for (char *at = text; *at != '\0'; at++)
        if ((unsigned char)*at < ' ' || *at == 0x7f) *at = '?';
}
