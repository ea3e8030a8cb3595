/*
 * Parses the previous checkpoint's pagemap image in a confined child process of krg-precopy. The rounds need
 * the image's ranges before the freeze, while krg-precopy still has all of root's privileges.
 */
#pragma once
#include "migration/precopy/pagemap.h"

/*
 * Appends the ranges of the image `name` in `dir_fd` to `pagemap`, without their flags. Returns false unless
 * the image is valid and has exactly `page_count` pages.
 */
bool read_pagemap_in_child(struct pagemap *pagemap, int dir_fd, const char *name, uint64_t page_count);
