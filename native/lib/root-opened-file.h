/* Files that a user's program has open and that he may not open himself: root has opened them for it. Root
 * does so again where it moves to, by names that nobody else can have chosen or exchanged. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

enum { MAX_ROOT_OPENED = 256 }; /* of one program */

/* Finds what the kernel calls `path` below `root`, without following links. `is_roots`: every directory on
 * the way lets nobody but root exchange what is next. Returns a descriptor of O_PATH, or -1 with errno. */
int resolve_as_root(int root, const char *path, bool *root_controlled);

/* Opens "NUMBER:FLAGS:OFFSET:DEVICE:INODE:PATH", flags octal as /proc shows them, for a program that had it
 * open so; it shall have that number. Returns -1 after fail(), also when it is another file. "@ADDRESS"
 * instead of a path: the open file itself, by which the krg-homefs there holds lock INODE. */
int reopen_root_opened(const char *text, int *target_fd);

/* As fork(2); where one of the two goes, the other is too. A process can only begin in a directory to which
 * its user may not go: whoever makes it has to be there. */
pid_t fork_sharing_cwd(void);
