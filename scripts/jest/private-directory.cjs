// Creates the directories with fixed names that the tests keep in the temporary directory. The tests run as root, and
// another user may have created such a directory first.
const { lstatSync, mkdirSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');

/**
 * Returns the path of the directory NAME-UID in `parent`, and creates the directory if necessary.
 *
 * @throws if another user owns or can write the directory, or if the path is a symbolic link
 */
function privateDirectory(name, parent = tmpdir()) {
  const path = join(parent, `${name}-${process.geteuid()}`);
  mkdirSync(path, { recursive: true, mode: 0o755 });
  const status = lstatSync(path);
  if (!status.isDirectory() || status.uid !== process.geteuid() || (status.mode & 0o022) !== 0)
    throw new Error(
      `Cannot use ${path}, because another user could change its contents. Remove it, or set TMPDIR.`,
    );
  return path;
}

module.exports = { privateDirectory };
