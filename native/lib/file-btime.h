/* When a file was made. The number of one that was removed may be the next one's; this time is not. */
#pragma once
#include <stdint.h>

/* In ns since 1970, of the name itself where that is a link; 0: its file system does not tell. */
int64_t file_btime_ns(int directory, const char *name);
