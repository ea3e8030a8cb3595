/*
 * Recall of mapped files, in the homefs file server on the home node. A local process must not fail because a
 * migrated process owns a file (mapped-files.h). When a local process opens such a file for reading and
 * writing, the server therefore asks the agent to migrate the file's users home. Thread-safe. Every `node` is
 * a FUSE node ID.
 */
#pragma once
#include <stdint.h>

/* Starts the thread that requests the recalls. */
void start_recalls(void);

/* Watches for opens of a file that the sandbox now owns. `marker` is the server's mapping of the file. */
void watch_owned_file(uint32_t node, const void *marker);
void unwatch_owned_file(uint32_t node);

/* Handles a FAN_OPEN event of another process. */
void note_foreign_open(uint32_t pid);

/* Handles a FAN_CLOSE_WRITE event. A process that finds the file locked may close the file again immediately.
 */
void note_foreign_close(uint32_t pid, uint32_t node);
