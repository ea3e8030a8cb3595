/* The strings `key=value` in which the agent says things, a NUL behind each. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <string.h>

/* The value of a string with this key; NULL: it has another. */
static inline const char *value_of(const char *pair, const char *key) {
    size_t length = strlen(key);
    return strncmp(pair, key, length) == 0 && pair[length] == '=' ? pair + length + 1 : NULL;
}

struct pairs {
    char *text, *pos, *end;
};

/* A copy of the strings to walk through; free_pairs() when done, unless the values are kept. */
struct pairs make_pairs(const void *strings, size_t size);
void free_pairs(struct pairs *pairs);

/* The next key and value; false at the end. */
bool next_pair(struct pairs *pairs, char **key, char **value);
