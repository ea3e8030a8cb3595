// Jest sequencer that orders the test files so that no CPU idles. Without timings from an earlier run, Jest puts
// the largest files first, but the size says little about an end-to-end test. The files that start a lab of
// their own are slow, so they run first, and the run ends with short files. Files that mostly wait for timeouts
// and outages are spread evenly, so that a CPU-heavy file tends to run next to a nearly idle file.
'use strict';

const { readFileSync } = require('node:fs');
const { default: Sequencer } = require('@jest/test-sequencer');

const MOSTLY_WAITING =
  /\/(crash-[a-z]+|fault-tolerance\/[^/]+|in-doubt|membership|postcopy-failures|precopy)[.]test/;
/** Small but very slow files, which always run first. */
const SLOWEST = /\/([a-z-]*package|[a-z]+-demo|endurance)[.]test/;
const INTERLEAVE_SHARE = 0.6; // the waiting files are spread over this fraction of the other files

function rankOf({ path }) {
  if (SLOWEST.test(path)) return 0;
  return /\b(startLab|startRootlessCluster)\(/.test(readFileSync(path, 'utf8')) ? 1 : 2;
}

module.exports = class extends Sequencer {
  sort(tests) {
    const ranks = new Map(tests.map((test) => [test, rankOf(test)]));
    const sorted = super.sort(tests).sort((first, second) => ranks.get(first) - ranks.get(second));
    const waiting = sorted.filter(({ path }) => MOSTLY_WAITING.test(path));
    const order = sorted.filter(({ path }) => !MOSTLY_WAITING.test(path));
    const step = Math.floor((INTERLEAVE_SHARE * order.length) / Math.max(1, waiting.length)) + 1;
    waiting.forEach((test, index) => order.splice(index * step, 0, test));
    return order;
  }
};
