/* Names that are never served. Decided when somebody asks: what lies on the way to them may be made, replaced
 * or led elsewhere at any time. */
#pragma once
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

enum { MAX_HIDDEN = 256 };

/* Before the keeper, and before the first path. */
void init_hidden_paths(void);

/* What the path leads to by now, through links, as its user may have made. False: its directory is not there.
 */
bool resolve_hidden_path(const char *path, char resolved[PATH_MAX]);

/* Hides this path from now on; its text stays. `cover`: st_dev of what may be seen there, 0: nothing. */
void add_hidden_path(const char *path, uint64_t mask_dev);

/* Whether something of that name in that directory (st_dev, st_ino) is to be hidden, and what was found
 * there, on the device `found`, is not what covers it. */
bool is_hidden(uint64_t dev, uint64_t ino, const char *name, uint64_t found_dev);

/* Before a directory gets another name, by which nobody would know what is hidden in it. */
void resolve_all_hidden_paths(void);
