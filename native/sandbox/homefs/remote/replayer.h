/*
 * krg-replayer, a process of `krg-homefs remote`. The kernel emits inotify events only for the system calls
 * of its own processes, so the replayer repeats the home's changes as system calls. The endpoint answers the
 * resulting FUSE requests itself, and no file changes (dry-runs.h).
 */
#pragma once
#include "base/privileges/privileges.h"
#include "sandbox/homefs/common/protocol.h"

/* A name in a directory, or with an empty name, the file `node` itself. */
struct place {
    struct node_handle node;
    char name[NAME_MAX + 1];
};

/* A request to the replayer. The reply is a `struct replay_result`. */
struct replay_step {
    uint64_t serial;
    uint32_t event; /* IN_CREATE, IN_DELETE, IN_MOVE, IN_DELETE_SELF, or one of CONTENT_EVENTS */
    uint32_t is_directory;
    uint32_t device;    /* the minor number of the FUSE connection */
    struct place place; /* the subject of the event */
    struct place other; /* for IN_MOVE, the new name; for IN_DELETE_SELF, the former name */
};

struct replay_result {
    uint64_t serial;
    int64_t error; /* 0 or an errno value */
};

/*
 * Forks the replayer, which serves `socket` until the endpoint exits, and stores its PID in `*pid`. Call as
 * root in the mounter's private namespace, which contains nothing but the FUSE roots. Returns false with
 * errno.
 */
bool start_replayer(const struct user *user, int socket, _Atomic uint32_t *pid);
