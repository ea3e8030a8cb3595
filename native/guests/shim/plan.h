/*
 * The agent's instructions to the shim for restoring or launching a process tree (the guest) on this node.
 * PLAN arrives while the tree still runs on the source node, and START arrives when the CRIU images are
 * complete. A channel is a pipe, socket or terminal that the shim relays to the home node, or a shared file
 * whose offset the shim reports.
 */
#pragma once
#include "base/agent/control.h"
#include "migration/common/root-opened-file.h"
#include "migration/criu/user-credentials.h"
#include "transport/streams/channel.h"
#include "transport/streams/terminal-settings.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum {
    MAX_TREE_PROCESSES = 1024,
    MAX_ARGUMENTS = 256,
    MAX_INTERNAL_PTYS = 256,
    MAX_MASTER_HOLDERS = 1024,
    MAX_SCHED_ATTRIBUTES = 4096,
    CLOSED_BY_GUEST = -1,
    CHANNEL_TERMINAL = -1
};

struct planned_channel {
    unsigned id;
    enum channel_kind kind;
    int directions;
    /*
     * The descriptor number under which CRIU inherits the guest's end. CLOSED_BY_GUEST means that only
     * buffered data from the previous shim remains to be delivered.
     */
    int fd;
    bool shared;     /* processes outside the tree hold the same end at home */
    uint32_t holder; /* for a file: a guest process that has the file open as `holder_fd` */
    int holder_fd;
    bool has_terminal; /* `size` and `settings` are valid */
    struct winsize size;
    struct kernel_termios settings;
};

/* A pty, /dev/pts/INDEX, whose master belongs to the guest itself. Such a pty is not relayed. */
struct internal_pty {
    int index;
    const char *path;    /* the path through which the master was opened */
    struct winsize size; /* set by START */
};

/* Associates a guest process with an internal pty. */
struct pty_relation {
    uint32_t pid;
    int index; /* for a session leader, CHANNEL_TERMINAL means the relayed terminal */
};

/*
 * The strings point into the decoded messages. The messages are never freed, because a shim receives only one
 * PLAN and one START.
 */
struct plan {
    const char *cgroup, *log; /* CRIU's cgroup and log file; NULL: not given */
    struct criu_context criu;
    char *arguments[MAX_ARGUMENTS + 1]; /* CRIU's command line */
    int argument_count;
    struct planned_channel channels[MAX_CHANNELS];
    int channel_count;
    /* Where the real descriptions of the shared files arrive. NULL unless this is the guest's home node. */
    const char *files_address;
    const char *preload; /* path of krg-ctty.so; NULL: CRIU handles terminals unaided */
    /*
     * Comma-separated PIDs of the processes that have given up their session's controlling terminal, or NULL.
     */
    const char *detached;
    struct internal_pty internal_ptys[MAX_INTERNAL_PTYS];
    int internal_pty_count;
    struct pty_relation leaders[MAX_INTERNAL_PTYS]; /* session leaders and their controlling terminals */
    int leader_count;
    struct pty_relation master_holders[MAX_MASTER_HOLDERS]; /* the processes that have each master open */
    int master_holder_count;
    /* files that the guest's user may not open (migration/common/root-opened-file.h) */
    ReopenedFile **root_opened;
    size_t root_opened_count;
    /* The descriptor number of the root-opened working directory; 0 if the user may enter the directory. */
    long directory;
    /* The session that the guest shares with other trees, and its group in that session; 0: none. */
    pid_t session, group;
    bool has_group_leader_exited;
    const NotifyFilter
        *notify_filter; /* NULL: the guest gets no such filter (guests/common/notify-filter.h) */
    bool is_launch;     /* remote exec: start a new program instead of restoring a tree */
    uid_t mapped_uid;   /* for a mapped user, the UID outside the sandbox's user namespace; otherwise 0 */
    /* Fields from START. */
    uint32_t root;                     /* PID of the root process; 0 before START */
    uint32_t pids[MAX_TREE_PROCESSES]; /* all processes, including the root */
    int pid_count;
    ChannelSocket **sockets;
    size_t socket_count;
    /* The threads' scheduling attributes, where only root can set them; see apply_sched_attributes(). */
    PrivilegedScheduling **sched_attributes;
    size_t sched_attribute_count;
    unsigned char *request; /* the serialized RPC request for CRIU */
    size_t request_size;
    const PrivilegedState *privileged; /* for a remote exec */
    /* The encoded ProgramState, concatenated from all PROGRAM frames. Root never decodes these bytes. */
    char *program;
    size_t program_size;
};

/*
 * Stores a PLAN frame in `plan`, and checks that the frame has everything needed to start CRIU. Returns false
 * after calling fail().
 */
bool read_plan(const struct frame *frame, struct plan *plan);

/*
 * Stores a START frame in `plan`, and checks that the plan has everything needed for the restore or launch.
 * Returns false after calling fail().
 */
bool read_start(const struct frame *frame, struct plan *plan);

/* Appends the payload of a PROGRAM frame to the launch specification. */
void add_program(const struct frame *frame, struct plan *plan);
