/* The part of krg-ctty.so about a CRIU with the rights of a user, which the kernel refuses what root's is
 * allowed: here it does it in another way, or is given it. */
#pragma once

/* Opens what the kernel has refused to open with EACCES, if it was open to the program. Returns a descriptor
 * or -errno. */
long open_after_eacces(int directory, const char *path, int flags);

/* The same for ENXIO: a socket that stands for a named pipe. */
long open_after_enxio(const char *path, int flags);

/* What CRIU asks first of a userfaultfd (UFFDIO_API). Returns 0 or -errno. */
long init_userfaultfd(int fd, void *api);
