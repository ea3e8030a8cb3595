/* Whose locks on files are held here: each owner has an open file, so that the home's kernel tells them apart
 * and from those of its own programs. Only locks.c and databases.c use this, one thread at a time. */
#pragma once
#include "lib/lock-copies.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What programs of a room arbitrate among themselves lies so far behind the byte that they mean
 * (databases.h). */
#define SHADOW_OFFSET (1LL << 62)

enum owner_kind {
    OWNER_PROCESS,
    /* The room's own, for all its programs: a database's shared memory and the database itself. */
    OWNER_SQLITE_SHM,
    OWNER_SQLITE_DATABASE,
    OWNER_LMDB, /* LMDB's */
};

struct owner {
    uint64_t owner, node;
    uint64_t handle; /* through which it locked first */
    enum owner_kind kind;
    uint32_t number; /* names it to others */
    uint32_t pid;    /* who has locked last */
    int fd;          /* 0: free */
    /* A program's own locks that it had when it left home: the kernel has them still for what it has left
     * there, and krg-locks is yet to tell where it can be asked; or `fd` leads to krg-locks
     * (lib/lock-copies.h). */
    bool awaits_handover, is_delegated;
    /* Of memory: nobody at home can use it; it goes away with a program, or so it seems; what it belongs to;
     * since when somebody waits for the first, 0: nobody. */
    bool is_exclusive, is_migrating;
    bool is_returned_home; /* of an environment: to a program at home */
    uint64_t database;
    long long wait_started_us;
};

void init_lock_owners(void);

/* The next one after `at`, the first after NULL; NULL behind the last. */
struct owner *next_owner(struct owner *at);

/* A program's. */
struct owner *find_owner(uint64_t node, uint64_t owner);

/* The room's own. */
struct owner *find_sandbox_owner(uint64_t node, enum owner_kind kind);

/* Takes over `fd`; NULL, and closed, when there are too many. */
struct owner *add_owner(const struct owner *owner, int fd);

void drop_owner(struct owner *owner);

/* Has krg-locks do this to an owner's locks: F_SETLK or F_GETLK. Returns 0 or an error, below 0; -ETIMEDOUT:
 * not now. */
int delegate_lock_call(const struct owner *owner, int command, struct flock *range);

/* As describe_locks() and copy_lock() in locks.h; `*owner`: whose it is. */
size_t describe_owners(char *text, size_t capacity);
int copy_owner_descriptor(uint32_t number, struct lock_copy *lock, struct owner **owner);

/* Appends the descriptors that are kept; returns how many there are then. */
size_t list_owner_descriptors(int *into, size_t count);
