/*
 * krg-kexec KERNEL INITRAMFS CMDLINE: loads a kernel with kexec_file_load(2), so that the next kexec reboot
 * starts that kernel. Replaces the kexec-tools package, which depends on a hypervisor's libraries.
 */
#include "base/system/errors.h"

#include <fcntl.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int open_file(const char *path) {
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", path);
    return fd;
}

int main(int argc, char **argv) {
    program_name = "krg-kexec";
    if (argc != 4) die(EXIT_USAGE, "usage: krg-kexec KERNEL INITRAMFS COMMAND_LINE");
    const char *command_line = argv[3];
    if (syscall(SYS_kexec_file_load, open_file(argv[1]), open_file(argv[2]), strlen(command_line) + 1,
                command_line, 0UL) != 0)
        die(EXIT_REFUSED, "cannot load kernel %s: %m", argv[1]);
    return 0;
}
