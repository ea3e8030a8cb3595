/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. When CRIU runs with an ordinary user's
 * credentials, the kernel denies some operations that root could perform. These functions achieve the same
 * result in another way, or with root's help.
 */
#pragma once
#include <stdbool.h>

/*
 * Whether a user's CRIU opens its /proc/PID/loginuid for writing. Root has already set the program's login
 * UID (migration/common/login-uid.h), and the kernel would reject every further write.
 */
bool is_user_setting_login_uid(int directory, const char *path, int flags);

/*
 * Fallback for an open that failed with EACCES, for a file that the dumped program had open. Returns a
 * descriptor or -errno.
 */
long open_after_eacces(int directory, const char *path, int flags);

/*
 * Fallback for an open that failed with ENXIO. CRIU reopens an inherited pipe through /proc, which fails if
 * krg passed a socket in place of a named pipe. Returns a descriptor or -errno.
 */
long open_after_enxio(const char *path, int flags);

/*
 * Performs CRIU's UFFDIO_API call. If the call is denied in a post-copy restore, reports success and leaves
 * the call to krg-pages. Returns 0 or -errno.
 */
long init_userfaultfd(int fd, void *api);
