// Jest sequencer that orders the test files. The base order is Jest's default, longest first. Files that
// mostly wait for timeouts and outages are spread evenly among the other files, so that a CPU-heavy file
// tends to run next to a nearly idle file. The short files come last.
'use strict';

const { default: Sequencer } = require('@jest/test-sequencer');

const MOSTLY_WAITING =
  /\/(crash-(agents|timeouts|helpers|network|power)|in-doubt|membership|postcopy-failures|precopy)[.]test/;
// Always runs first. Without timings from an earlier run, Jest estimates the duration from the file size, and
// this file is small but slow.
const SLOWEST = /\/debian-package[.]test/;
const INTERLEAVE_SHARE = 0.7; // the waiting files are spread over this fraction of the other files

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
