/* PLAN and START frames as a structure. */
#pragma once
#include "lib/frames.h"
#include "lib/root-opened-file.h"
#include "lib/user-credentials.h"
#include "streams/channel.h"
#include "streams/terminal-settings.h"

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
    int fd;          /* the body's end in CRIU; CLOSED_BY_BODY: only bytes of STATE are left to deliver */
    bool shared;     /* processes outside the unit hold the same end at home */
    uint32_t holder; /* of a file: a process of the body that has it open, and as which descriptor */
    int holder_fd;
    bool has_terminal; /* the two below are given */
    struct winsize size;
    struct kernel_termios settings;
};

/* A terminal whose master is the body's own: /dev/pts/INDEX. */
struct internal_pty {
    int index;
    const char *path;    /* of the master */
    struct winsize size; /* of START */
};

/* A process and a terminal of the body's own. */
struct pty_relation {
    uint32_t pid;
    int index; /* of a leader also THE_CHANNEL: the terminal that is a channel */
};

/* Strings point into the text of the frames, which is never freed: there is one of each in a shim's life. */
struct plan {
    const char *cgroup, *log; /* NULL: not given */
    struct criu_context criu;
    char *arguments[MAX_ARGUMENTS + 1]; /* the command that is CRIU */
    int argument_count;
    struct planned_channel channels[MAX_CHANNELS];
    int channel_count;
    const char *preload; /* krg-ctty.so; NULL: CRIU does all about terminals */
    /* Members that are without the controlling terminal of their session: PIDs with commas; NULL: none. */
    const char *detached;
    struct internal_pty internal_ptys[MAX_INTERNAL_PTYS];
    int internal_pty_count;
    struct pty_relation leaders[MAX_INTERNAL_PTYS]; /* of sessions, and their controlling terminals */
    int leader_count;
    struct pty_relation master_holders[MAX_MASTER_HOLDERS]; /* who has which master open */
    int master_holder_count;
    char *root_opened[MAX_ROOT_OPENED]; /* files that its user may not open (lib/entrusted-file.h) */
    int root_opened_count;
    long directory; /* number of the one that is its working directory; 0: its user may go there himself */
    bool is_launch; /* it is not restored: it begins here, as PROGRAM says */
    /* Of START. */
    uint32_t root;                     /* 0: there was none */
    uint32_t pids[MAX_TREE_PROCESSES]; /* with the root */
    int pid_count;
    char *sockets[MAX_CHANNELS]; /* what those of channels were set to */
    int socket_count;
    char *sched_attributes[MAX_SCHED_ATTRIBUTES]; /* of threads that a user could not rank so himself:
                                                     give_rank */
    int sched_attribute_count;
    unsigned char *request; /* to CRIU */
    size_t request_size;
    /* Of all PROGRAM frames. */
    char *program;
    size_t program_size;
};

/* Takes what a PLAN or START frame says. False after fail() with a sentence. */
bool parse_plan(const struct frame *frame, struct plan *plan);

/* Adds what a PROGRAM frame says. */
void add_program(const struct frame *frame, struct plan *plan);

/* Whether all is there that CRIU needs to be started, and to restore. False after fail(). */
bool validate_plan(const struct plan *plan);
bool validate_start(const struct plan *plan);
