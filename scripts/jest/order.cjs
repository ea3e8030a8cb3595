// The order of test files: longest first, as jest has it, but those that mostly wait for limits and outages
// evenly among the others, which then have the machine nearly to themselves; short ones at the end.
'use strict';

const { default: Sequencer } = require('@jest/test-sequencer');

const MOSTLY_WAITING =
  /\/(crash-(agents|timeouts|helpers|network|power)|in-doubt|membership|postcopy-failures|precopy)[.]test/;
const SLOWEST = /\/debian-package[.]test/; // jest, which never ran it here, takes few lines for little work
const INTERLEAVE_SHARE = 0.7; // of the others, among which they are

module.exports = class extends Sequencer {
  sort(tests) {
    const sorted = super.sort(tests);
    const waiting = sorted.filter(({ path }) => MOSTLY_WAITING.test(path));
    const order = sorted.filter(({ path }) => !MOSTLY_WAITING.test(path));
    const step = Math.floor((INTERLEAVE_SHARE * order.length) / Math.max(1, waiting.length)) + 1;
    waiting.forEach((test, index) => order.splice(index * step, 0, test));
    return order.sort(
      (first, second) => Number(SLOWEST.test(second.path)) - Number(SLOWEST.test(first.path)),
    );
  }
};
