/*
 * Locking for SQLite databases in WAL mode and for LMDB databases, in the homefs file server on the home
 * node. The processes that use such a database share memory through a mapped file, which FUSE cannot keep
 * coherent across nodes. A sandbox (one user's processes on one remote node) must therefore use the database
 * exclusively or not at all.
 *
 * SQLite's locking is defined in its os_unix.c. Every process with an open database holds a read lock on the
 * DMS (dead-man switch) byte of NAME-shm, and a process that opens the database briefly locks the PENDING
 * byte of the database file. This server write-locks both bytes for the whole sandbox. The sandbox's
 * processes do share memory, and lock against each other in a shadow range: the requested bytes, shifted by
 * SHADOW_OFFSET. In this file, `node` is the FUSE node ID of a file, not a machine.
 */
#include "homefs/home/database-locks.h"

#include "homefs/home/hidden-paths.h"
#include "homefs/home/incoming-locks.h"
#include "homefs/home/inodes.h"
#include "homefs/home/lock-owners.h"
#include "homefs/home/proc-path.h"
#include "lib/clock.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* UNIX_SHM_BASE and PENDING_BYTE in SQLite's source. */
enum { SHM_LOCK_BASE = 120, PENDING_BYTE = 0x40000000 };
static const char SHM_SUFFIX[] = "-shm";
/*
 * How long to wait for the original of a migrated process to release its locks at home, which happens once
 * the process has resumed in the sandbox.
 */
static const long long HANDOVER_TIMEOUT_US = 5000000;

static bool lock_byte(int fd, short type, off_t at) {
    struct flock range = {.l_type = type, .l_whence = SEEK_SET, .l_start = at, .l_len = 1};
    return fcntl(fd, F_OFD_SETLK, &range) == 0;
}

/* Returns a pointer to the "-shm" suffix of `name`, or NULL if the name has no such suffix. */
static char *find_shm_suffix(char *name) {
    size_t length = strlen(name), suffix = sizeof SHM_SUFFIX - 1;
    return length > suffix && strcmp(name + length - suffix, SHM_SUFFIX) == 0 ? name + length - suffix : NULL;
}

static bool is_shm_lock(uint64_t node, const struct flock *range) {
    char name[NAME_MAX + 1];
    if (range->l_len == 0 || range->l_start < SHM_LOCK_BASE ||
        range->l_start + range->l_len > SQLITE_DMS_OFFSET + 1 || type_of_node(node) != S_IFREG)
        return false;
    return find_sandbox_owner(node, OWNER_SQLITE_SHM) != NULL ||
           (name_of_node((uint32_t)node, name) != 0 && find_shm_suffix(name) != NULL);
}

/* Opens a regular file. Returns -1 if the file is missing, is hidden, or cannot be opened with `flags`. */
static int open_in(uint32_t directory, const char *name, int flags) {
    struct stat file;
    uint64_t dev, ino;
    int at = pin_node(directory), fd = -1;
    if (at < 0) return -1;
    int found = openat(at, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    identify_node(directory, &dev, &ino);
    if (found >= 0 && fstat(found, &file) == 0 && S_ISREG(file.st_mode) &&
        !is_hidden(dev, ino, name, file.st_dev))
        fd = reopen(found, flags);
    if (found >= 0) close(found);
    unpin_node(directory);
    return fd;
}

/*
 * Adds a sandbox-wide lock owner, which takes over `fd`. If the process brought its previous sandbox's lock
 * on this file, the owner uses the descriptor of that lock instead.
 */
static struct owner *add_sandbox_owner(uint32_t pid, enum owner_kind kind, int fd) {
    struct stat file;
    if (fd < 0 || fstat(fd, &file) != 0) return NULL;
    int copy = claim_lock_copy(pid, LOCK_KIND_SANDBOX, &file);
    if (copy >= 0) close(fd);
    return add_owner(&(struct owner){.node = find_node(&file), .kind = kind}, copy >= 0 ? copy : fd);
}

/* Tries to write-lock the PENDING and DMS bytes, which keeps all processes at home out of the database. */
static bool lock_exclusively(struct owner *shm) {
    const struct owner *database = find_sandbox_owner(shm->database, OWNER_SQLITE_DATABASE);
    shm->is_exclusive = (database == NULL || lock_byte(database->fd, F_WRLCK, PENDING_BYTE)) &&
                        lock_byte(shm->fd, F_WRLCK, SQLITE_DMS_OFFSET);
    if (shm->is_exclusive) shm->wait_started_us = 0;
    return shm->is_exclusive;
}

static void drop_database(struct owner *shm) {
    struct owner *database = find_sandbox_owner(shm->database, OWNER_SQLITE_DATABASE);
    drop_owner(shm);
    if (database != NULL) drop_owner(database);
}

/*
 * Locks a SQLite database for the sandbox; returns NULL on failure. If `is_restoring`, a read lock is enough
 * for now, because the frozen original of the process still holds its own lock at home.
 */
static struct owner *acquire_database(uint64_t node, uint32_t pid, bool is_restoring) {
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node((uint32_t)node, name);
    char *suffix = directory != 0 ? find_shm_suffix(name) : NULL;
    if (suffix == NULL) return NULL;
    struct owner *shm = add_sandbox_owner(pid, OWNER_SQLITE_SHM, open_in(directory, name, O_RDWR));
    if (shm == NULL) return NULL;
    *suffix = '\0';
    const struct owner *database =
        add_sandbox_owner(pid, OWNER_SQLITE_DATABASE, open_in(directory, name, O_RDWR));
    shm->database = database != NULL ? database->node : 0;
    if (shm->node == node &&
        (lock_exclusively(shm) || (is_restoring && lock_byte(shm->fd, F_RDLCK, SQLITE_DMS_OFFSET))))
        return shm;
    drop_database(shm);
    return NULL;
}

static int prepare_shm_lock(uint64_t node, uint32_t pid, bool has_locks, bool is_restoring) {
    struct owner *shm = find_sandbox_owner(node, OWNER_SQLITE_SHM);
    if (shm == NULL) shm = acquire_database(node, pid, is_restoring);
    if (shm == NULL) return -EAGAIN;
    /* A lock holder that requests more locks has not migrated away after all. */
    if (has_locks && shm->is_migrating) shm->is_migrating = shm->is_exclusive = false;
    if (is_restoring || (!shm->is_migrating && (shm->is_exclusive || lock_exclusively(shm)))) return 0;
    if (shm->wait_started_us == 0) shm->wait_started_us = now_us();
    return now_us() - shm->wait_started_us < HANDOVER_TIMEOUT_US ? RETRY_LATER : -EAGAIN;
}

/*
 * Whether a process outside this sandbox has the database open in WAL mode. A database in another journal
 * mode has no -shm file.
 */
static bool is_used_at_home(uint64_t node) {
    struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = SQLITE_DMS_OFFSET, .l_len = 1};
    char name[NAME_MAX + sizeof SHM_SUFFIX];
    uint32_t directory = type_of_node(node) == S_IFREG ? name_of_node((uint32_t)node, name) : 0;
    int fd = directory != 0 ? open_in(directory, strcat(name, SHM_SUFFIX), O_RDONLY) : -1;
    bool used = fd >= 0 && fcntl(fd, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
    if (fd >= 0) close(fd);
    return used;
}

/*
 * Whether this is one of LMDB's locks on its lock file, which is also its shared memory. Every process with
 * an open environment read-locks the first byte (mdb_env_setup_locks), and a process with a reader also locks
 * the byte whose offset is its PID.
 */
static bool is_lmdb_lock(uint64_t node, const struct flock *range, uint32_t pid) {
    static const char LMDB_LOCK_NAME[] = "lock.mdb", LMDB_LOCK_SUFFIX[] = "-lock";
    char name[NAME_MAX + 1];
    bool is_acquired = find_sandbox_owner(node, OWNER_LMDB) != NULL;
    if (range->l_len != 1 || type_of_node(node) != S_IFREG) return false;
    if (range->l_start != 0) return is_acquired && range->l_start == (off_t)pid;
    if (is_acquired) return true;
    size_t length = name_of_node((uint32_t)node, name) != 0 ? strlen(name) : 0,
           suffix = sizeof LMDB_LOCK_SUFFIX - 1;
    return length > suffix &&
           (strcmp(name, LMDB_LOCK_NAME) == 0 || strcmp(name + length - suffix, LMDB_LOCK_SUFFIX) == 0);
}

/* Returns `number` if a process with that PID holds locks on the file, and otherwise 0. */
static uint32_t find_lock_holder(uint64_t node, off_t number) {
    for (const struct owner *at = NULL; (at = next_owner((struct owner *)(uintptr_t)at)) != NULL;)
        if (at->kind == OWNER_PROCESS && at->node == node && (off_t)at->pid == number) return at->pid;
    return 0;
}

/*
 * Locks an LMDB environment for the sandbox, and shifts `range` into the shadow range. LMDB first tries a
 * write lock and then falls back to a blocking read lock. If processes outside the sandbox have the database
 * open, the fallback gets EDEADLK, because it would otherwise wait until they close the database.
 */
static int prepare_lmdb_lock(uint64_t node, uint32_t pid, struct flock *range) {
    char name[NAME_MAX + 1];
    struct owner *environment = find_sandbox_owner(node, OWNER_LMDB);
    if (environment == NULL) {
        uint32_t directory = name_of_node((uint32_t)node, name);
        environment =
            add_sandbox_owner(pid, OWNER_LMDB, directory != 0 ? open_in(directory, name, O_RDWR) : -1);
        if (environment == NULL) return 0; /* a process without write access can do no harm */
        if (environment->node != node || !lock_byte(environment->fd, F_WRLCK, 0)) {
            drop_owner(environment);
            return range->l_type == F_WRLCK ? -EAGAIN : -EDEADLK;
        }
    }
    range->l_start += SHADOW_OFFSET;
    return 0;
}

static bool is_pending_byte(const struct flock *range) {
    return range->l_start == PENDING_BYTE && range->l_len == 1;
}

int prepare_database_lock(uint64_t node, uint32_t pid, bool has_locks, struct flock *range) {
    bool is_shm = is_shm_lock(node, range);
    if (is_lmdb_lock(node, range, pid)) return prepare_lmdb_lock(node, pid, range);
    if (is_shm) {
        int result =
            prepare_shm_lock(node, pid, has_locks, range->l_type == F_RDLCK && is_being_restored(pid));
        if (result != 0) return result;
    } else if (!is_pending_byte(range)) {
        return 0;
    }
    if (is_shm || find_sandbox_owner(node, OWNER_SQLITE_DATABASE) != NULL) range->l_start += SHADOW_OFFSET;
    else if (is_used_at_home(node)) return -EAGAIN;
    return 0;
}

bool prepare_database_query(uint64_t node, struct flock *range) {
    bool is_shm = is_shm_lock(node, range);
    bool is_acquired = (find_sandbox_owner(node, OWNER_LMDB) != NULL &&
                        is_lmdb_lock(node, range, find_lock_holder(node, range->l_start))) ||
                       (is_shm && find_sandbox_owner(node, OWNER_SQLITE_SHM) != NULL) ||
                       (is_pending_byte(range) && find_sandbox_owner(node, OWNER_SQLITE_DATABASE) != NULL);
    if (is_acquired) range->l_start += SHADOW_OFFSET;
    return is_shm && !is_acquired;
}

/*
 * Copies the readers' PID locks from the shadow range to the real bytes, through the open file that a
 * process takes along when migrating back home, so that LMDB at home sees which readers are alive.
 */
void return_lmdb_to_home(struct owner *environment) {
    environment->is_returned_home = true;
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;) {
        struct flock range = {
            .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = SHADOW_OFFSET + (off_t)at->pid, .l_len = 1};
        if (at->kind == OWNER_PROCESS && at->node == environment->node &&
            fcntl(environment->fd, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK)
            lock_byte(environment->fd, F_WRLCK, (off_t)at->pid);
    }
}

void release_database(uint64_t node) {
    struct owner *shm = find_sandbox_owner(node, OWNER_SQLITE_SHM),
                 *environment = find_sandbox_owner(node, OWNER_LMDB);
    if (shm == NULL && environment == NULL) return;
    for (const struct owner *at = NULL; (at = next_owner((struct owner *)(uintptr_t)at)) != NULL;)
        if (at->kind == OWNER_PROCESS && at->node == node) return;
    if (shm != NULL) drop_database(shm);
    if (environment == NULL) return;
    /* The process at home shares this open file, so closing would keep the write lock. Downgrade instead. */
    if (environment->is_returned_home) lock_byte(environment->fd, F_RDLCK, 0);
    drop_owner(environment);
}
