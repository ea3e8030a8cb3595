/* Reads and writes small text files, such as files in /proc and /sys, in one piece. Also parses numbers. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/* Reads at most size - 1 bytes of `path` and appends a NUL. Returns the length, or -1 with errno. */
long read_text(const char *path, char *buffer, size_t size);

/*
 * Writes `text` to the existing file `path` in a single write(2), as files in /proc and /sys require. Returns
 * 0, or -1 with errno.
 */
int write_text(const char *path, const char *text);

/*
 * Atomically replaces `path` with a file that contains `text`, using rename(2). Returns 0, or -1 with errno.
 */
int replace_file(const char *path, const char *text);

/*
 * Parses `text` as a decimal integer from `low` to `high`, inclusive. Returns false if `text` is anything
 * else.
 */
bool parse_number(const char *text, long low, long high, long *value);

/* Parses exactly `size` bytes of two hexadecimal digits each. Returns false if `text` is anything else. */
bool parse_hex(const char *text, unsigned char *bytes, size_t size);

/*
 * Parses a user or group ID at `*at`, and advances `*at` past the ID. Returns false if no valid ID is there.
 */
bool read_id(const char **at, unsigned *id);
