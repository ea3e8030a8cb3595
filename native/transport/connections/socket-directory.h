/* Directories of Unix sockets whose owners may be killed, and so cannot always remove their own socket. */
#pragma once

#include <dirent.h>
#include <sys/un.h>

/* Returns the address of a socket, through /proc because the directory's path may be too long. */
struct sockaddr_un address_in_directory(int directory, const char *name);

/*
 * Removes the sockets that no process has open. The caller must hold a lock that excludes a concurrent
 * bind(2) in the directory. The owners of the other sockets notice nothing.
 */
void remove_dead_sockets(DIR *directory);
