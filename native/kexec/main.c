/* krg-kexec: has the kernel keep another one, with its initramfs and command line, to be started in its place
 * by the next reboot (kexec_file_load(2)). The package for that brings a hypervisor's libraries along. */
#include "lib/errors.h"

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
