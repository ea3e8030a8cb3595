/*
 * Undo log for file names, in the homefs file server on the home node. Records the names that a remote
 * process tree has created, renamed and removed since a savepoint (see savepoints.h). A tree that restarts
 * from the matching checkpoint repeats these operations, and must find the directories as they were. Nothing
 * is logged for a tree before its first savepoint. The server pins a removed file, that is, keeps the file
 * open, so that a rollback can bring the file back.
 */
#pragma once
#include <stdint.h>

/* Allocates the log in shared memory. Call before supervise_worker(). */
void init_name_log(void);

/* Forgets the removed files that a killed worker process had pinned. Call at the start of each worker. */
void recover_name_log(void);

/*
 * Records that a tree has created `name` in a directory, given as FUSE node ID `parent` and as descriptor
 * `directory`.
 */
void log_creation(uint32_t tree_pid, uint32_t parent, int directory, const char *name);

/*
 * Records that a tree has removed or replaced `name`. `id` is the old file's node ID, which the caller has
 * pinned, or 0 if the file has no ID.
 */
void log_removal(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id);

/*
 * Records that a tree has renamed `name` in the directory with node ID `from`. The new parent is given as
 * node ID `to` and as descriptor `directory`.
 */
void log_rename(uint32_t tree_pid, uint32_t from, const char *name, uint32_t to, int directory,
                const char *new_name);

/*
 * First step of a rollback. Marks a tree as unrecoverable if the tree renamed a file that other processes
 * have changed since. With the old name back, the restarted tree would overwrite their work.
 */
void check_rename_conflicts(uint64_t departed_ms);

/*
 * Reverses the logged changes, newest first, and skips files that other processes have changed too. Skips a
 * tree entirely if its overwritten contents cannot be restored, because the files next to a database indicate
 * whether the database is consistent. `departed_ms` is the Unix time at which the trees left this server's
 * sandbox.
 */
void roll_back_names(uint64_t departed_ms);
