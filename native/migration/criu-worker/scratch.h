/*
 * The scratch directory into which CRIU dumps when CRIU runs with a user's credentials or inside a sandbox.
 * The user controls that CRIU, and can keep the directory and its files open and change them at any time.
 * Root therefore only reads the directory once, and copies the images into files that root creates.
 */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/*
 * Creates the scratch directory as a private tmpfs that contains only a copy of root's kernel feature cache.
 * No user's memory limit covers the tmpfs, so its size is limited unless it must hold the tree's memory.
 * Returns an O_PATH descriptor, or -1 after fail().
 */
int create_scratch(uid_t uid, gid_t gid, bool holds_memory);

/* A dump has one image per thread, a few per process, and one per deleted file. */
enum { MAX_IMAGE_FILES = 1 << 17 };

/*
 * The name of the file in the scratch directory that lists the memory which krg-skip.so hides from the dump.
 * A confined CRIU cannot reach the agent's own list.
 */
#define SKIP_LIST "skip-list"

/*
 * Copies the input files of krg-skip.so that exist: the list at the absolute `path` as SKIP_LIST, and each
 * `path`.SUFFIX as SKIP_LIST.SUFFIX. Returns false on failure.
 */
bool copy_inputs(int scratch, const char *path);

/*
 * Copies CRIU's images and log into new files in the directory `destination`. Fails if the scratch directory
 * contains any other name, anything but regular files, or files that claim more bytes than they occupy.
 * Returns false after fail().
 */
bool copy_images(int scratch, int destination);

/* Replaces the dump log in `destination` with `message`, in the form of an error of CRIU. */
void write_dump_error(int destination, const char *message);
