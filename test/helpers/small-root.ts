// Builds a minimal root file system for `krglab start --root`, to simulate a machine that has only krg's
// prerequisites and a few tools.
import { execFileSync } from 'node:child_process';

const NEEDED = 'sh env ps mount umount flock chrt unshare nsenter ss cat ls sleep hostname';

/**
 * Fills an empty directory with the NEEDED programs, their shared libraries, the libraries of Node.js, and
 * this machine's user and group files.
 */
export function makeSmallRoot(directory: string): void {
  const script =
    'cd "$1"; chmod 755 .; mkdir -m 1777 tmp; ln -s usr/bin bin; for each in $2; do at=$(command -v "$each"); ' +
    'cp -L --parents "$at" $(ldd "$at" | grep -o "/[^ ]*") .; done; ' +
    'cp -L --parents $(ldd "$3" | grep -o "/[^ ]*") /etc/passwd /etc/group .';
  execFileSync('sh', ['-ec', script, 'sh', directory, NEEDED, process.execPath]);
}
