/*
 * The interface between krg-stand-in, the parent of guests on a remote node, and the shims of those guests.
 * Both ends are root's, and each message is one fixed-size structure of numbers.
 *
 * A starting shim connects to the stand-in's socket, waits for one byte, and sends `shim_request` with its
 * listening socket. The stand-in then executes the shim again as its own child, connected by a socket pair.
 * If the request names another parent, that child only passes through: the child has thus entered the
 * stand-in's session, and continues to the parent's stand-in. A stand-in does not exit while a connection is
 * open, unless it receives STAND_IN_EXIT.
 */
#pragma once
#include "guests/common/user-signals.h"

#include <stdint.h>
#include <sys/types.h>

/* The descriptors with which krg-stand-in and a shim that is its child start. */
enum { INHERITED_LISTENER_FD = 3, INHERITED_LINK_FD = 4 };
/* Set in the environment of a shim that a stand-in has executed. */
#define STAND_IN_VARIABLE "KRG_STAND_IN_CHILD"
/* The path of a stand-in's socket: a prefix that identifies the home node and the user, and the PID. */
#define STAND_IN_SOCKET_FORMAT "%s.%d"

struct shim_request {
    int32_t root, generation; /* a root of 0 requests no shim: the connection is for STAND_IN_SIGNAL */
    int32_t preferred_pid;    /* for the shim; 0: any PID */
    int32_t parent;           /* the PID of the root's parent; 0: no stand-in, so the shim is the parent */
    uint32_t uid;             /* the user who may signal the parent, or 0 */
};

/* In place of a child's PID: a guest has sent the signal in `status` to the stand-in. No child has this PID.
 */
enum { PARENT_SIGNALED = 1 };

/* From the stand-in, followed by SIGCHLD: a result of waitpid(2), or PARENT_SIGNALED. */
struct child_event {
    int32_t pid, status;
    uint32_t peak_kib; /* after an exit, ru_maxrss of wait4(2); 0 if unknown */
};

enum stand_in_operation {
    /*
     * Sends `signal`, unless its number is 0. The request carries a pipe, to which
     * the stand-in then writes one byte.
     */
    STAND_IN_SIGNAL,
    STAND_IN_WATCH_CRIU, /* requests the exit status of the stand-in's child `criu` */
    STAND_IN_EXIT,       /* the parent on the home node has exited */
};

struct stand_in_request {
    uint32_t operation;
    int32_t criu;
    struct user_signal signal;
    /* Of the recipient, because the user can delay the request until another process has the PID. */
    int64_t start_ticks;
};

/*
 * Executes `argv` with only the standard streams, `listener` and `link`, which get the numbers above. Exits
 * on failure.
 */
_Noreturn void exec_with_link(char *const *argv, int listener, int link);
