/*
 * Dry runs of a rollback, in the homefs file server on the home node. A tree that has migrated since its
 * checkpoint has changes in the undo logs of several servers, which are rolled back newest first. The agent
 * has all servers check their parts before any file changes. An earlier server then finds files that a later
 * server has yet to restore, so each dry run passes a forecast of its results on to the next dry run.
 *
 * A removed file comes back as a copy with a new inode number. The forecast of a real rollback lists only
 * these copies, so that an earlier server recognizes the file that it has logged.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* The forecast inode number of a recreated file that an earlier server must not take for the original. */
static const uint64_t RECREATED_INODE = UINT64_MAX;

/* Starts a rollback or a dry run, with the forecasts of the preceding dry runs. */
void begin_forecast(ProtobufCBinaryData received);

/* Returns the entries that have been added since begin_forecast(). A later entry overrides an earlier entry.
 */
ProtobufCBinaryData own_forecast(void);

/* Adds that `name` in the FUSE node `directory` will refer to the inode `ino`, or will be free if `ino` is 0.
 */
void forecast_name(uint32_t directory, const char *name, uint64_t ino);

/* Adds that the inode `ino` will have this size and mtime. */
void forecast_contents(uint64_t ino, uint64_t size, struct timespec modified);

/* Adds the size and mtime of a file that changes its name. Any forecast_contents() takes precedence. */
void forecast_unchanged(const struct stat *file);

/* Adds that the rollback has recreated the removed inode `original` as the inode `copy`. */
void report_copy(uint64_t copy, uint64_t original);

/* Gives `file` the inode number `logged` and returns true, if a later server has recreated that inode as
 * `file`. */
bool identify_copy(struct stat *file, uint64_t logged);

/*
 * Like fstatat(2) without following links, but applies the received forecasts. If another file will get the
 * name, only `st_dev` and `st_ino` are known, and `st_mode` is 0.
 */
int stat_as_forecast(int directory, const char *name, struct stat *file);

/* Sets the size and mtime from the received forecasts. Returns false if there is no forecast for the file. */
bool apply_forecast(struct stat *file);
