// Jest sequencer that orders the test files so that few CPUs and agents are idle. Without
// timings from an earlier run, Jest puts the largest files first, but the size says little about an end-to-end test.
//
// The files that use the shared lab (test/helpers/shared-lab.ts) run last. Each worker keeps its shared lab until
// the run ends, and the idle agents would otherwise take CPU time from all other files.
'use strict';

const { readFileSync } = require('node:fs');
const { default: Sequencer } = require('@jest/test-sequencer');

const MOSTLY_WAITING =
  /\/(crash-[a-z]+|fault-tolerance\/[^/]+|in-doubt|membership|postcopy-failures|precopy)[.]test/;
/** Small but very slow files, which always run first. */
const SLOWEST = /\/([a-z-]*package|[a-z]+-demo|endurance|sandbox\/locks)[.]test/;
const INTERLEAVE_SHARE = 0.6; // the waiting files are spread over this fraction of the other files

/**
 * Puts the slow files first, so that the run ends with short files. Spreads the files that mostly wait for timeouts
 * and outages evenly, so that a CPU-heavy file tends to run next to a nearly idle file.
 */
function arrange(files) {
  const rankOf = ({ test, text }) =>
    SLOWEST.test(test.path) ? 0 : /\b(startLab|startRootlessCluster)\(/.test(text) ? 1 : 2;
  const sorted = files.toSorted((first, second) => rankOf(first) - rankOf(second)).map(({ test }) => test);
  const waiting = sorted.filter(({ path }) => MOSTLY_WAITING.test(path));
  const order = sorted.filter(({ path }) => !MOSTLY_WAITING.test(path));
  const step = Math.floor((INTERLEAVE_SHARE * order.length) / Math.max(1, waiting.length)) + 1;
  waiting.forEach((test, index) => order.splice(index * step, 0, test));
  return order;
}

const usesSharedLab = ({ text }) => /\b(sharedLab|new CrashLab)\(\)/.test(text);

module.exports = class extends Sequencer {
  sort(tests) {
    const files = super.sort(tests).map((test) => ({ test, text: readFileSync(test.path, 'utf8') }));
    return [
      ...arrange(files.filter((file) => !usesSharedLab(file))),
      ...arrange(files.filter(usesSharedLab)),
    ];
  }
};
