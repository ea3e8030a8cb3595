/*
 * Definitions for the PAGEMAP_SCAN ioctl and for /proc/PID/pagemap, which report the state of a process's
 * pages. The ioctl definitions are copied from linux/fs.h, because headers older than Linux 6.7 lack them.
 */
#pragma once
#include <stdint.h>

#define KRG_PAGE_BYTES 4096UL

#define KRG_PAGE_WRITTEN (1ULL << 1)
#define KRG_PAGE_FILE (1ULL << 2)
#define KRG_PAGE_PRESENT (1ULL << 3)
#define KRG_PAGE_SWAPPED (1ULL << 4)
#define KRG_PAGE_ZERO (1ULL << 5)
#define KRG_PAGE_GUARD (1ULL << 8)

/* Bits of an entry of /proc/PID/pagemap. */
#define KRG_ENTRY_PRESENT (1ULL << 63)
#define KRG_ENTRY_SWAPPED (1ULL << 62)
#define KRG_ENTRY_GUARD (1ULL << 58)

struct krg_page_region {
    uint64_t start, end, categories;
};

/*
 * Scan flags. KRG_SCAN_PROTECT write-protects the matching pages, so that later writes can be detected.
 * KRG_SCAN_CHECK_WPASYNC makes the scan fail with EPERM on memory where asynchronous write protection is not
 * enabled.
 */
#define KRG_SCAN_PROTECT (1ULL << 0)
#define KRG_SCAN_CHECK_WPASYNC (1ULL << 1)

struct krg_page_scan {
    uint64_t size, flags, start, end, walk_end, vec, vec_len, max_pages;
    uint64_t category_inverted, category_mask, category_anyof_mask, return_mask;
};

#define KRG_PAGEMAP_SCAN 0xc0606610UL /* _IOWR('f', 16, struct pm_scan_arg) */
_Static_assert(sizeof(struct krg_page_scan) == 0x60, "the ioctl number encodes the struct size");
