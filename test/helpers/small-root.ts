// Builds a minimal root file system for `krglab start --root`, to simulate a machine that has only krg's
// prerequisites and a few tools.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

const NATIVE = join(__dirname, '../../native/build');
const NEEDED = 'sh env ps mount umount flock chrt unshare nsenter ss cat ls sleep hostname';

/**
 * Fills an empty directory with the NEEDED programs, their shared libraries, the libraries of Node.js and
 * of krg's programs, and this machine's user and group files.
 */
export function makeSmallRoot(directory: string): void {
  const script =
    'cd "$1"; chmod 755 .; mkdir -m 1777 tmp; ln -s usr/bin bin; for each in $2; do at=$(command -v "$each"); ' +
    'cp -L --parents "$at" $(ldd "$at" | grep -o "/[^ ]*") .; done; ' +
    'cp -L --parents $(for each in "$3" "$4"/krg-account "$4"/krg-homefs; do ldd "$each"; done | grep -o "/[^ ]*" | sort -u) /etc/passwd /etc/group .';
  execFileSync('sh', ['-ec', script, 'sh', directory, NEEDED, process.execPath, NATIVE]);
}
