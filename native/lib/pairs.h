/*
 * Parses "pairs": the lists of NUL-terminated `key=value` strings in which the agent passes parameters to
 * krg's C programs.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <string.h>

/* Returns the value in `pair`, or NULL if the pair's key is not `key`. */
static inline const char *value_of(const char *pair, const char *key) {
    size_t length = strlen(key);
    return strncmp(pair, key, length) == 0 && pair[length] == '=' ? pair + length + 1 : NULL;
}

struct pairs {
    char *text, *pos, *end;
};

/*
 * Returns an iterator over a copy of `strings`. Keys and values point into the copy, so call free_pairs()
 * only when no value is in use any more.
 */
struct pairs make_pairs(const void *strings, size_t size);
void free_pairs(struct pairs *pairs);

/* Stores the next key and value, and returns false at the end. A string without '=' has an empty value. */
bool next_pair(struct pairs *pairs, char **key, char **value);
