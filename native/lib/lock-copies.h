/* Copies of the descriptors that locks on files belong to, on their way from one process to the next: a lock
 * is held for as long as one of them is open. */
#pragma once
#include <fcntl.h>
#include <stdint.h>

enum lock_kind {
    LOCK_KIND_RANGE,
    LOCK_KIND_FLOCK,   /* flock(2) */
    LOCK_KIND_SANDBOX, /* of a krg-homefs, for all its programs */
    /* A process's own on one file (fcntl(2)): nobody can have a copy. The descriptor leads to krg-locks
     * (deputy/locks.c), which has them and does to them what it is asked to; it lets go when the last copy is
     * closed. */
    LOCK_KIND_PROCESS,
};

/* What is said of a lock, both ways. Without a descriptor it asks for a copy of lock `number`, or says that
 * one was taken. */
struct lock_copy {
    uint32_t id;   /* of the lock, where it is held */
    uint32_t pid;  /* who will take it, as the cluster numbers it */
    uint32_t kind; /* enum lock_kind */
    uint32_t reserved;
    uint64_t dev, ino; /* of a process's own: the file */
};

/* What krg-locks is asked; it answers with the same. */
struct lock_request {
    uint32_t serial;
    int32_t command; /* F_SETLK or F_GETLK; 0: which locks there are */
    int32_t error;   /* in the answer: an errno, or 0 */
    struct flock range;
};

/* The answer to the last: as /proc/PID/fdinfo has it. */
struct lock_list {
    struct lock_request call;
    char text[8192];
};

/* An open file's own lock is asked for its number by F_OFD_GETLK for this one byte, which nobody locks: it
 * comes back as the start of a lock. */
#define LOCK_ID_PROBE_OFFSET (INT64_MAX - 0x6b7267)

/* UNIX_SHM_DMS of SQLite's os_unix.c: whoever has a database open has a lock on this byte of its memory. */
enum { SQLITE_DMS_OFFSET = 128 };

/* Sends or receives one, waiting at most a second; `*fd` is -1 where there is none. Returns 0, or -1 with
 * errno. */
int send_lock_copy(int socket, const struct lock_copy *copy, int fd);
int receive_lock_copy(int socket, struct lock_copy *copy, int *fd);

/* A copy of lock `copy->number`, and what kind it is. `*fd` is -1 when it has been let go. Returns 0, or -1
 * with errno. */
int request_lock_copy(int homefs_fd, struct lock_copy *copy, int *fd);
