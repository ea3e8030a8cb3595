/*
 * Table of open files (FUSE file handles) in the homefs file server on the home node. The remote node's
 * kernel refers to an open file by a handle from this table, never by a descriptor number.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* Allocates the table in shared memory. Call before supervise_worker(). */
void init_handles(void);
/* Rebuilds the free list. Call at the start of each worker process. */
void recover_handles(void);

/* A process tree that has a file open with O_RDWR, and can therefore change the file through a mapping. */
struct mapper {
    uint32_t node; /* the file's FUSE node ID; 0: not opened with O_RDWR */
    uint32_t tree_pid;
};

/* A denial of writes to the program with the FUSE node ID `node`. */
struct hold {
    uint32_t node;
    int fd; /* from deny_writes() (busy-programs.h) or share_hold(), or 0 */
};

/* The open file description at home to which a handle is bound (shared-files.h). */
struct shared_file {
    int fd;             /* -1: the handle is not bound */
    int64_t expected;   /* the guest's offset, unless the guest has called lseek(2) since its last transfer */
    int64_t shift;      /* krg-offsets is about to add this distance to the guest's offset */
    bool is_guest_idle; /* no transfer has followed PROBE_BEGIN */
    bool may_be_splicing; /* the last transfer had TRANSFER_SPLICES, so the guest's offset may be obsolete */
    /* The last transfer, whose request may arrive again. `start` is the offset at home. */
    struct {
        uint64_t unique;
        int64_t start, length;
    } last;
};

/* Takes over `fd` and `hold`. Returns the handle, or 0 if the table is full. */
uint64_t add_handle(int fd, struct hold hold, struct mapper mapper);

/* Returns a copy of the descriptor with which an open handle denies writes to `node`, or 0. */
int share_hold(uint32_t node);

/*
 * Closes every handle of a fenced server, because the remote node can no longer release the handles. A
 * rollback, even in another server, would otherwise count the handles as another process's writers. Calls
 * `after_mappable_close` for each O_RDWR handle.
 */
void close_all_handles(void (*after_mappable_close)(uint64_t node));

/* Closes the handles of `file` that the lost tree `tree_pid` has left open in a server that is not fenced. */
void close_stale_handles(uint32_t tree_pid, const struct stat *file);

/* Returns the number of open handles with which the tree `tree_pid` may write. */
uint32_t count_writing_handles(uint32_t tree_pid);

/* Allows writes to all programs again, after the sandbox has been fenced. */
void drop_all_holds(void);

/*
 * Returns the tree responsible for mapped pages that are written back through this handle. The remote kernel
 * uses any writable handle of the file for writeback. If several trees have such handles, the result is
 * NO_TREE, and the changes of those trees can no longer be rolled back.
 */
uint32_t mapping_tree_pid(uint64_t handle);

/* Returns any open O_RDWR handle of the file with this FUSE node ID, or 0. */
uint64_t find_mappable_handle(uint64_t node);

/* Stores the trees that have O_RDWR handles of the file, at most `capacity`. Returns their number. */
size_t list_mapping_trees(uint32_t node, uint32_t *trees, size_t capacity);

/*
 * Marks every O_RDWR handle of a file after a failed writeback of mapped pages. The remote kernel reports the
 * error once to each of those open files, and a migration must not lose that report. `inode` is the file's
 * inode number.
 */
void mark_failed_writeback(uint64_t node, uint64_t inode);

/*
 * Call for FUSE_FSYNC, which the remote kernel sends only if the open file has no unreported error. If the
 * handle is marked, clears all of its tree's marks for the file, because CRIU restores a mapping and its
 * descriptor as separate open files, and the program syncs only one of them.
 */
void clear_failed_writeback(uint64_t handle);

/* Writes an encoded HeldLocks message with the inodes of the marked handles, and returns its length. */
size_t describe_failed_writebacks(unsigned char *into, size_t capacity);

/* Whether so many files are open that the remote end should not keep unused handles open. */
bool is_near_handle_limit(void);

/* Returns the handle's descriptor, valid until unpin_handle(), or -EBADF. */
int pin_handle(uint64_t handle);
void unpin_handle(uint64_t handle);

/* Returns the state of a pinned handle. The state is in shared memory, and the handle owns the descriptor. */
struct shared_file *shared_file_of(uint64_t handle);

/* Closes the handle once it is no longer pinned. An unknown handle counts as already closed. */
void close_handle(uint64_t handle);

/* Appends this module's descriptors to the `count` entries of `into`. Returns the new count. */
size_t list_handle_descriptors(int *into, size_t count);
