// Puts the directory of the real python3 executable first in PATH. Jest's workers and the test labs inherit
// the setting. The python3 of a version manager is a wrapper script that starts a dozen processes per call,
// and the tests start python3 several hundred times.
'use strict';

const { execFileSync } = require('node:child_process');
const path = require('node:path');

try {
  const program = execFileSync('python3', ['-c', 'import os, sys; print(os.path.realpath(sys.executable))'], {
    encoding: 'utf8',
  }).trim();
  process.env.PATH = [path.dirname(program), process.env.PATH].join(path.delimiter);
} catch {
  // python3 is missing. The tests that need Python will report the error.
}
