/* Classifies the file system of an open file by the type that statfs(2) reports. */
#pragma once
#include <stdbool.h>

/*
 * Whether the file is on a local disk or in memory, so that only this kernel changes the file. False for an
 * unknown type.
 */
bool is_on_local_file_system(int fd);

/*
 * Whether the file is on a local file system or on a known network file system. False for FUSE and for the
 * kernel's own file systems, where the opener or the time of the open can decide what a descriptor refers to.
 */
bool is_on_storage_file_system(int fd);
