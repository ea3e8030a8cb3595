/*
 * Decodes and checks the command line with which the agent has krg-restart restore a program:
 *
 *   krg-restart [--mark=PATH] [--file=PATH]... PLAN... -- CRIU [ARGS...]
 *
 * PLAN is a RestartPlan message (proto/native/control.proto) in hexadecimal, because standard input belongs
 * to the program. The kernel limits one argument to 128 KiB, so the message may take several arguments.
 * agent/platform/native/restart-arguments.ts builds the command line.
 */
#include "migration/restart/restart.h"

#include "base/system/errors.h"
#include "migration/common/root-opened-file.h"
#include "migration/criu/criu-worker.h"
#include "transport/streams/channel.h"

#include <getopt.h>
#include <string.h>
#include <unistd.h>

enum {
    MAX_TRUNCATIONS = 256,
    MAX_STREAMS = 64,
    MAX_SCHED_ATTRIBUTES = 4096,
    MAX_LOST_SOCKETS = 4096,
    MAX_PATHS = MAX_ROOT_OPENED + MAX_ROLLBACK_FILES + MAX_TRUNCATIONS
};

static void require(bool is_valid) {
    if (!is_valid)
        die(EXIT_USAGE, "missing or invalid arguments; this program is internal to the restart command");
}

static void check_count(size_t count, size_t limit, const char *what) {
    if (count > limit) die(EXIT_USAGE, "too many %s (limit %zu)", what, limit);
}

static bool is_valid_stream(const RestartStream *stream) {
    enum channel_kind kind;
    int directions;
    return parse_kind(stream->kind, &kind) && parse_directions(stream->direction, &directions);
}

static void check_message(const RestartPlan *message) {
    check_count(message->n_streams, MAX_STREAMS, "streams");
    check_count(message->n_root_opened, MAX_ROOT_OPENED, "restricted files");
    check_count(message->n_scheduling, MAX_SCHED_ATTRIBUTES, "threads with scheduling attributes");
    check_count(message->n_lost_sockets, MAX_LOST_SOCKETS, "lost connections");
    check_count(message->n_truncations, MAX_TRUNCATIONS, "files to truncate");
    check_count(message->n_rollbacks, MAX_ROLLBACK_FILES, "files to roll back");
    check_count(message->criu_request.len, CRIU_MAX_BYTES, "bytes in the request for CRIU");
    require(message->pid > 0 && message->criu->images != NULL && message->criu_request.len > 0);
    require(message->directory_fd >= 0);
    require(message->caller == NULL || message->caller->fd > STDERR_FILENO);
    require(!message->has_report_fd || message->report_fd > STDERR_FILENO);
    require(message->n_rollbacks == 0 || message->copies != NULL);
    for (size_t i = 0; i < message->n_streams; i++) require(is_valid_stream(message->streams[i]));
}

/* Puts the paths of the --file options into the message, which is never freed. */
static void insert_paths(RestartPlan *message, char *const *paths, size_t count) {
    require(count == message->n_root_opened + message->n_rollbacks + message->n_truncations);
    for (size_t i = 0; i < message->n_root_opened; i++) message->root_opened[i]->path = *paths++;
    for (size_t i = 0; i < message->n_rollbacks; i++) message->rollbacks[i]->path = *paths++;
    for (size_t i = 0; i < message->n_truncations; i++) message->truncations[i]->path = *paths++;
}

struct plan read_plan(int argc, char **argv) {
    static const struct option OPTIONS[] = {
        {"mark", required_argument, NULL, 'm'}, {"file", required_argument, NULL, 'f'}, {0}};
    struct plan plan = {0};
    char *paths[MAX_PATHS];
    size_t path_count = 0; /* check_message() reports an excess */
    for (int option; (option = getopt_long(argc, argv, "+", OPTIONS, NULL)) != -1;) {
        require(option == 'm' || option == 'f');
        if (option == 'm') plan.mark = optarg;
        else if (path_count++ < MAX_PATHS) paths[path_count - 1] = optarg;
    }
    int end = optind;
    while (end < argc && strcmp(argv[end], "--") != 0) end++;
    require(end + 1 < argc);
    RestartPlan *message = UNPACK_ARGUMENTS(restart_plan, argv + optind, end - optind);
    check_message(message);
    insert_paths(message, paths, path_count);
    if (!read_criu_context(&plan.criu, message->criu)) die(EXIT_USAGE, "%s", failure());
    plan.message = message;
    plan.command = argv + end + 1;
    plan.caller = message->caller == NULL ? 0 : message->caller->fd;
    return plan;
}
