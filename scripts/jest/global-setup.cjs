// Prepares every Jest run, before the workers start: generates proto/generated/ if necessary, so that the unit
// tests need no build, and sets up the environment that the workers and the test labs inherit.
'use strict';

const { execFileSync } = require('node:child_process');
const { readdirSync, statSync } = require('node:fs');
const path = require('node:path');

const root = path.join(__dirname, '../..');
const modifiedMs = (file) => statSync(path.join(root, file), { throwIfNoEntry: false })?.mtimeMs ?? 0;

function generateProto() {
  const generatedMs = modifiedMs('proto/generated/krg.json');
  const isNewer = (name) => name.endsWith('.proto') && modifiedMs(`proto/${name}`) >= generatedMs;
  if (readdirSync(path.join(root, 'proto'), { recursive: true }).some(isNewer))
    execFileSync(process.execPath, [path.join(root, 'scripts/generate-proto.cjs')]);
}

// The python3 of a version manager is a wrapper script that starts a dozen processes per call, and the tests
// start python3 several hundred times. Put the directory of the real executable first in PATH.
function bypassPythonWrapper() {
  try {
    const script = 'import os, sys; print(os.path.realpath(sys.executable))';
    const program = execFileSync('python3', ['-c', script], { encoding: 'utf8' }).trim();
    process.env.PATH = [path.dirname(program), process.env.PATH].join(path.delimiter);
  } catch {
    // python3 is missing. The tests that need Python will report the error.
  }
}

module.exports = () => {
  generateProto();
  bypassPythonWrapper();
  // With this variable, Node.js parses all root certificates at startup, which triples its startup time. The
  // tests start Node.js thousands of times and contact no public server.
  delete process.env.NODE_EXTRA_CA_CERTS;
};
