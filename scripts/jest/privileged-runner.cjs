// Jest test runner for the tests that need root, CRIU and the native build. If scripts/prerequisites reports that
// something is missing, the runner skips the whole file without loading the file, because even the top-level
// code of such a test creates cgroups or compiles programs. The file then counts as one skipped test.
'use strict';

const { spawnSync } = require('node:child_process');
const path = require('node:path');
const { createEmptyTestResult } = require('@jest/test-result');
const { default: runWithCircus } = require('jest-circus/runner');
const { needsPrivileges } = require('./tiers.cjs');

const root = path.join(__dirname, '../..');
let missing;

/** Returns the first missing prerequisite, or an empty string. Throws if the check itself fails. */
function missingPrerequisite() {
  const { status, stdout, stderr } = spawnSync(path.join(root, 'scripts/prerequisites'), {
    encoding: 'utf8',
  });
  if (status !== 0 && !stdout) throw new Error(`scripts/prerequisites failed: ${stderr}`);
  return stdout.trim();
}

function skippedResult(testFilePath) {
  const title = `all tests (krg-skip-ok: missing ${missing})`;
  const skipped = { title, fullName: title, status: 'pending', ancestorTitles: [], failureMessages: [] };
  return {
    ...createEmptyTestResult(),
    testFilePath,
    numPendingTests: 1,
    testResults: [skipped],
    missingPrerequisite: missing, // read by skips.cjs
  };
}

module.exports = (...args) => {
  const testFilePath = args[4];
  if (!needsPrivileges(path.relative(root, testFilePath))) return runWithCircus(...args);
  missing ??= missingPrerequisite();
  return missing === '' ? runWithCircus(...args) : Promise.resolve(skippedResult(testFilePath));
};
