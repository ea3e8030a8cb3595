/*
 * krgrun: runs a command on this node or on another node of the cluster. krgrun asks the local agent (krgd)
 * for the command's krg capabilities, migration lock and placement. krgrun then executes either the command
 * itself or, if the command was launched on another node, the deputy that relays the command's streams,
 * signals and exit status. No intermediate parent process remains. See docs/design/remote-exec.md.
 */
#include "base/process/exec-command.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/prctl-options.h"
#include "commands/common/agent-absence.h"
#include "commands/common/agent-command.h"
#include "commands/krgrun/krgrun.h"
#include "migration/common/seccomp-filter.h"

#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

/* A generous limit: a process as small as krgrun migrates in a fraction of a second. */
enum { MIGRATION_TIMEOUT_MS = 120000 };

/*
 * cli/standalone/task/krgrun-command.ts describes the options for --help and shell completion. The
 * description omits the internal option --distant FILE, with which krg-exec-watch redirects a newly executed
 * program to krgrun. With that option, the program starts locally if anything goes wrong.
 */
#define die_of_usage(format, ...) die(EXIT_USAGE, format "; see krgrun --help", ##__VA_ARGS__)

enum { MAX_NODES_BYTES = 1024 };

static const char GPU_VARIABLE[] = "CUDA_VISIBLE_DEVICES";

struct options {
    /* "node", "best", "home", "distant", or "auto", which lets the agent decide by this node's load. */
    const char *placement;
    const char *node; /* the argument of --node */
    /*
     * Which files the command sees: "home" for this node's, or "node" for those of the node that runs the
     * command.
     */
    const char *files;
    const char *network;          /* "home" or "node"; NULL to follow `files` */
    const char *allow, *deny;     /* allowed and forbidden nodes; "" to inherit */
    char labels[MAX_NODES_BYTES]; /* the arguments of --label, separated by commas */
    bool has_gpus;
    unsigned gpus; /* the argument of --gpus */
    bool lock;
    bool queue;            /* wait until a CPU and enough memory are free */
    bool time;             /* print the command's totals */
    uint64_t memory_bytes; /* the argument of --memory, or 0 */
    bool survive;          /* checkpoint periodically, and restart after a node failure */
    bool buffer_output;    /* withhold output until a checkpoint covers the output */
    bool io_uring;         /* allow io_uring: install no seccomp filter */
    bool no_io_uring;      /* block io_uring, even if that requires no_new_privs */
    bool ipc;              /* use a private System V IPC namespace */
    const char *file;      /* the command's executable; NULL to search PATH */
    char **command;
};

static void set_placement(struct options *options, const char *placement) {
    if (strcmp(options->placement, "auto") != 0 && strcmp(options->placement, placement) != 0)
        die_of_usage("--%s and --%s are mutually exclusive: choose one placement", options->placement,
                     placement);
    options->placement = placement;
}

/* Returns the option's value, after checking that the value could be a list of nodes. */
static const char *parse_nodes_argument(char **next, const char *expected) {
    if (next[1] == NULL || next[1][0] == '\0' || next[1][strcspn(next[1], " \t\r\n=")] != '\0')
        die_of_usage("%s requires %s", *next, expected);
    if (strlen(next[1]) > MAX_NODES_BYTES) die_of_usage("%s: the value is too long", *next);
    return next[1];
}

static const char *parse_home_or_node(char **next) {
    if (next[1] == NULL || (strcmp(next[1], "home") != 0 && strcmp(next[1], "node") != 0))
        die_of_usage("%s requires home or node, to select whose %s the command uses", *next,
                     *next + strlen("--"));
    return next[1];
}

static void parse_memory(char **next, struct options *options) {
    options->queue = true;
    options->memory_bytes = next[1] == NULL ? 0 : parse_memory_size(next[1]);
    if (options->memory_bytes == 0)
        die_of_usage("--memory requires a size with a unit, such as 500M or 1.5G");
}

static void parse_label(char **next, struct options *options) {
    const char *label = parse_nodes_argument(next, "a label, as shown by krgadm nodes");
    size_t used = strlen(options->labels), left = sizeof options->labels - used;
    if ((size_t)snprintf(options->labels + used, left, "%s%s", used > 0 ? "," : "", label) >= left)
        die_of_usage("--label: the labels are too long");
}

static void parse_gpus(char **next, struct options *options) {
    size_t digits = next[1] == NULL ? 0 : strspn(next[1], "0123456789");
    if (digits == 0 || digits > 6 || next[1][digits] != '\0')
        die_of_usage("--gpus requires the number of GPUs, or 0 for a command that uses none");
    options->has_gpus = true;
    options->gpus = (unsigned)strtoul(next[1], NULL, 10);
    if (options->gpus > 0) options->queue = true;
}

/* Parses an option that takes a value. Returns false if `*next` is no such option. */
static bool parse_option_with_value(char **next, struct options *options) {
    if (strcmp(*next, "--files") == 0) options->files = parse_home_or_node(next);
    else if (strcmp(*next, "--network") == 0) options->network = parse_home_or_node(next);
    else if (strcmp(*next, "--memory") == 0) parse_memory(next, options);
    else if (strcmp(*next, "--label") == 0) parse_label(next, options);
    else if (strcmp(*next, "--gpus") == 0) parse_gpus(next, options);
    else if (strcmp(*next, "--allow") == 0)
        options->allow = parse_nodes_argument(next, "a list of nodes such as n2,n3, or all");
    else if (strcmp(*next, "--deny") == 0)
        options->deny = parse_nodes_argument(next, "a list of nodes such as n2,n3, or none");
    else if (strcmp(*next, "--distant") == 0 && next[1] != NULL) {
        options->file = next[1];
        set_placement(options, "distant");
    } else if (strcmp(*next, "--node") != 0) return false;
    else {
        options->node = parse_nodes_argument(next, "a node name or ID");
        set_placement(options, "node");
    }
    return true;
}

/* Returns the number of arguments consumed, or 0 for an unknown option. */
static int parse_option(char **next, struct options *options) {
    if (strcmp(*next, "--lock") == 0) options->lock = true;
    else if (strcmp(*next, "--queue") == 0) options->queue = true;
    else if (strcmp(*next, "--time") == 0) options->time = true;
    else if (strcmp(*next, "--survive") == 0) options->survive = true;
    else if (strcmp(*next, "--output=held") == 0) options->survive = options->buffer_output = true;
    else if (strcmp(*next, "--io-uring") == 0) options->io_uring = true;
    else if (strcmp(*next, "--no-io-uring") == 0) options->no_io_uring = true;
    else if (strcmp(*next, "--ipc") == 0) options->ipc = true;
    else if (strcmp(*next, "--best") == 0) set_placement(options, "best");
    else if (strcmp(*next, "--home") == 0) set_placement(options, "home");
    else return parse_option_with_value(next, options) ? 2 : 0;
    return 1;
}

/*
 * Returns whether the options include --task, which starts a JavaScript program that migrates without CRIU.
 * cli/standalone/task/krgrun-task.ts handles tasks and needs all arguments, so this scan consumes none.
 */
static bool is_task(char **next) {
    static const char *const value_options[] = {
        "--node",   "--files", "--network", "--checkpoint-every", "--checkpoint-dir", "--allow", "--deny",
        "--memory", "--label", "--gpus"};
    for (; *next != NULL && **next == '-' && strcmp(*next, "--") != 0; next++) {
        if (strcmp(*next, "--task") == 0) return true;
        for (size_t i = 0; i < sizeof value_options / sizeof *value_options; i++)
            if (strcmp(*next, value_options[i]) == 0 && next[1] != NULL) {
                next++;
                break;
            }
    }
    return false;
}

static void parse_options(char **argv, struct options *options) {
    char **next = argv + 1;
    *options = (struct options){.placement = "auto", .node = "", .files = "home", .allow = "", .deny = ""};
    while (*next != NULL && **next == '-') {
        if (strcmp(*next, "--") == 0) {
            next++;
            break;
        }
        if (strcmp(*next, "-h") == 0 || strcmp(*next, "--help") == 0 || strcmp(*next, "--version") == 0)
            exec_standalone("krgrun", (char *[]){*next, NULL});
        int consumed = parse_option(next, options);
        if (consumed == 0 && (strncmp(*next, "--checkpoint-", 13) == 0 || strcmp(*next, "--restart") == 0))
            die_of_usage("%s requires --task", *next);
        if (strcmp(*next, "--allow-untrusted") == 0)
            die_of_usage(
                "--allow-untrusted was removed, because all nodes of a cluster trust each other. Drop the option; to keep the command off a node, use --deny NODES");
        if (consumed == 0) die_of_usage("unknown option %s", *next);
        next += consumed;
    }
    if (*next == NULL) die_of_usage("missing command");
    options->command = next;
}

static void check_files_and_network(struct options *options) {
    bool node_files = strcmp(options->files, "node") == 0;
    if (options->network == NULL) options->network = options->files;
    bool node_network = strcmp(options->network, "node") == 0;
    if (node_files && !node_network)
        die_of_usage(
            "--network home requires --files home: a command that uses a node's files also uses that node's network");
    if (node_network && strcmp(options->placement, "node") != 0)
        die_of_usage("--%s node requires --node NODE", node_files ? "files" : "network");
}

/* Where the command starts. */
enum launch_outcome {
    LAUNCH_LOCAL,   /* this process, which may have been migrated, executes the command */
    LAUNCH_REMOTE,  /* launched on another node; this process becomes the deputy */
    LAUNCH_REFUSED, /* not started; failure() gives the reason */
    LAUNCH_QUEUED,  /* not started; the agent sends SIGURG when capacity is free */
    LAUNCH_RETRY,   /* not started or queued, because the agent is busy or restarting */
};

static struct options options;
static long long start_ms;
static int refusal_status = EXIT_REFUSED; /* exit status for LAUNCH_REFUSED */
static bool is_unregistered;              /* the command starts locally, unknown to any agent */

/* Records the agent's refusal. */
static enum launch_outcome refuse(const struct frame *reply) {
    const RunRefusal *refusal = reply->type == FRAME_RUN_REFUSED ? UNPACK(run_refusal, reply) : NULL;
    if (refusal != NULL && refusal->is_overloaded && options.queue) return LAUNCH_RETRY;
    if (refusal != NULL && refusal->exit_code >= 1 && refusal->exit_code <= 255)
        refusal_status = refusal->exit_code;
    fail("%s", refusal != NULL ? refusal->message : "unexpected reply from the agent");
    return LAUNCH_REFUSED;
}

/* Returns the first option that only an agent can honor, or NULL. */
static const char *option_needing_agent(void) {
    if (strcmp(options.placement, "node") == 0) return "--node";
    if (options.gpus > 0) return "--gpus";
    if (options.queue) return "--queue";
    if (options.labels[0] != '\0') return "--label";
    if (options.allow[0] != '\0') return "--allow";
    if (options.deny[0] != '\0') return "--deny";
    if (options.buffer_output) return "--output=held";
    return options.survive ? "--survive" : NULL;
}

/*
 * Handles an agent that is not running or has died. The command starts locally right away, unless an option
 * needs the agent. On a node, the next agent adopts the command, so only a terminal gets the warning: an
 * agent restart must not change the output of scripts.
 */
static enum launch_outcome start_without_agent(void) {
    const char *option = option_needing_agent();
    char reason[256];
    snprintf(reason, sizeof reason, "%s", failure());
    clear_failure();
    if (options.queue && is_cluster_node()) {
        static bool has_warned;
        if (!has_warned && isatty(STDERR_FILENO))
            warn("%s waits for the local agent: %s", *options.command, reason);
        has_warned = true;
        return LAUNCH_RETRY;
    }
    if (option != NULL) {
        fail("%s requires the local agent: %s", option, reason);
        return LAUNCH_REFUSED;
    }
    if (options.file == NULL && (!is_cluster_node() || isatty(STDERR_FILENO)))
        warn("running %s on this machine only: %s", *options.command, reason);
    is_unregistered = true;
    return LAUNCH_LOCAL;
}

static bool ask_agent(int agent, enum frame_type type, const void *message, struct frame *reply) {
    return call_agent(agent, type, message, reply) ||
           fail("the agent closed the connection without replying");
}

/* Returns the beginning of the command's arguments, separated by spaces. */
static char *join_arguments(void) {
    static char text[201];
    size_t length = 0;
    for (char **next = options.command + 1; *next != NULL && length < sizeof text; next++)
        length += (size_t)snprintf(text + length, sizeof text - length, "%s%s", length > 0 ? " " : "", *next);
    return text;
}

static RunOptions describe_options(int agent, bool filtered) {
    static char name[64];
    snprintf(name, sizeof name, "%s", basename(*options.command));
    return *CONTROL(
        run_options, .pid = getpid(), .connection = agent, .placement = control_string(options.placement),
        .node = control_string(options.node), .allow = control_string(options.allow),
        .deny = control_string(options.deny), .locked = options.lock, .filtered = filtered,
        .survive = options.survive, .hold_output = options.buffer_output,
        .queued_command = options.queue ? control_string(name) : NULL, .has_memory_bytes = options.queue,
        .memory_bytes = options.memory_bytes, .command = name, .arguments = join_arguments(),
        .has_wait_ms = true, .wait_ms = (uint32_t)(now_ms() - start_ms), .has_is_timed = true,
        .is_timed = options.time, .node_files = strcmp(options.files, "node") == 0,
        .labels = options.labels[0] != '\0' ? options.labels : NULL, .has_gpus = options.has_gpus,
        .gpus = options.gpus, .node_network = strcmp(options.network, "node") == 0);
}

/*
 * Waits while the agent freezes and migrates the krgrun process itself. The agent reports success with
 * SIGUSR1 and failure with SIGUSR2. Both signals are already blocked, so neither can be missed.
 */
static enum launch_outcome wait_for_migration(int agent) {
    struct frame reply;
    struct timespec second = {.tv_sec = 1};
    sigset_t signals;
    int received_signal = -1;
    close(agent);
    sigemptyset(&signals);
    sigaddset(&signals, SIGUSR1);
    sigaddset(&signals, SIGUSR2);
    for (long long end = now_ms() + MIGRATION_TIMEOUT_MS; received_signal < 0 && now_ms() < end;)
        received_signal = sigtimedwait(&signals, NULL, &second);
    if (received_signal == SIGUSR1) return LAUNCH_LOCAL;
    if (received_signal < 0)
        fail("the agent did not migrate this process within %d s", MIGRATION_TIMEOUT_MS / 1000);
    if (received_signal < 0 || (agent = open_agent_client()) < 0) return LAUNCH_REFUSED;
    return ask_agent(agent, FRAME_RUN_WHY, NULL, &reply) ? refuse(&reply) : LAUNCH_REFUSED;
}

/* The signals with which the agent reports events. They are blocked during a request. */
static uint64_t agent_signals(void) {
    return 1ULL << (SIGUSR1 - 1) | 1ULL << (SIGUSR2 - 1) | QUEUE_SIGNAL_MASK;
}

static enum launch_outcome start_here(const struct frame *reply) {
    if (options.gpus == 0) return LAUNCH_LOCAL;
    const RunHere *here = UNPACK(run_here, reply);
    if (here != NULL && here->visible_gpus != NULL && setenv(GPU_VARIABLE, here->visible_gpus, 1) == 0)
        return LAUNCH_LOCAL;
    fail("the agent has allocated no GPU; restart krgd if krg was updated");
    return LAUNCH_REFUSED;
}

static enum launch_outcome request_placement(int agent, bool filtered, const struct launch_origin *origin,
                                             const DeputyConfig **deputy_config) {
    struct frame reply;
    const RunOptions request = describe_options(agent, filtered);
    if (!ask_agent(agent, FRAME_RUN, &request, &reply)) return start_without_agent();
    if (reply.type == FRAME_RUN_DESCRIBE) {
        *deputy_config = launch_remotely(agent, options.command, origin, &reply);
        if (*deputy_config != NULL) return LAUNCH_REMOTE;
        change_signal_mask(origin->mask | agent_signals(), SIG_SETMASK);
        if (*failure() != '\0') return LAUNCH_REFUSED;
        if (reply.type == 0) {
            fail("the agent exited before the command started");
            return start_without_agent();
        }
    }
    if (reply.type == FRAME_RUN_WAIT) return wait_for_migration(agent);
    if (reply.type == FRAME_RUN_QUEUED) return LAUNCH_QUEUED;
    return reply.type == FRAME_RUN_HERE ? start_here(&reply) : refuse(&reply);
}

/* Requests a placement. With --queue, repeats the request until the command may start. */
static enum launch_outcome await_placement(bool filtered, const struct launch_origin *origin,
                                           const DeputyConfig **deputy_config) {
    for (;;) {
        change_signal_mask(agent_signals(), SIG_BLOCK);
        int agent = open_agent_client();
        enum launch_outcome outcome =
            agent < 0 ? start_without_agent() : request_placement(agent, filtered, origin, deputy_config);
        if (outcome != LAUNCH_QUEUED && outcome != LAUNCH_RETRY) return outcome;
        if (agent >= 0) close(agent);
        clear_failure();
        wait_in_queue(outcome == LAUNCH_QUEUED, origin->mask);
    }
}

/* Arranges for the next agent that starts to learn about the command and its options. */
static void register_later(char **argv, int argc, bool filtered) {
    const RunOptions request = describe_options(-1, filtered);
    register_in_background(&request, argv[1], (size_t)(strchr(argv[argc - 1], '\0') - argv[1]));
}

static void start_task(char **arguments) {
    if (prctl(PR_GET_MDWE, 0, 0, 0, 0) > 0)
        die(EXIT_REFUSED, "--task: a task needs writable and executable memory, which PR_SET_MDWE forbids. "
                          "Start the task from a process without MemoryDenyWriteExecute=");
    exec_package_script("dist/cli/standalone/task/krgrun-task-main.js", arguments);
}

int main(int argc, char **argv) {
    const DeputyConfig *deputy_config = NULL;
    program_name = "krgrun";
    start_ms = now_ms();
    if (is_task(argv + 1)) start_task(argv + 1);
    parse_options(argv, &options);
    check_files_and_network(&options);
    if (options.time) continue_in_timed_child();
    if (options.ipc && unshare(CLONE_NEWIPC) != 0)
        die(EXIT_REFUSED, "--ipc: cannot create an IPC namespace: %m");
    if (options.gpus > 0 && options.survive)
        die_of_usage(
            "--gpus and --survive are mutually exclusive: a checkpoint cannot contain a GPU's state");
    /* Hide the home node's GPUs too, so that the command behaves the same on every node. */
    if (options.has_gpus && options.gpus == 0) setenv(GPU_VARIABLE, "", 1);
    if (options.io_uring && options.no_io_uring)
        die_of_usage("--io-uring and --no-io-uring are mutually exclusive");
    /*
     * Install the seccomp filter before contacting the agent, which must know that exactly this filter is
     * active.
     */
    bool filter = !options.io_uring && options.file == NULL && (options.no_io_uring || geteuid() == 0);
    if (filter && geteuid() != 0) prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    bool filtered = filter && install_seccomp_filter();
    const struct launch_origin origin = {.mask = change_signal_mask(0, SIG_BLOCK),
                                         .filtered = filtered || is_seccomp_filter_active(),
                                         .file = options.file};
    enum launch_outcome outcome = await_placement(filtered, &origin, &deputy_config);
    if (outcome == LAUNCH_REMOTE)
        become_deputy(deputy_config, options.command, options.file == NULL ? *options.command : options.file);
    /*
     * A program redirected by krg-exec-watch (options.file is set) was going to run locally anyway, so a
     * refusal is not fatal.
     */
    if (outcome == LAUNCH_REFUSED && options.file == NULL) die(refusal_status, "%s", failure());
    if (is_unregistered && options.file == NULL) register_later(argv, argc, filtered);
    change_signal_mask(origin.mask, SIG_SETMASK);
    if (options.file != NULL) exec_file_or_die(options.file, options.command);
    exec_or_die(options.command);
}
