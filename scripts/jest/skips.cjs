// Lists every skipped test with its reason, and fails in CI unless its title, that of its describe, or the
// console of its file says krg-skip-ok and a reason.
'use strict';

const SKIP_MARKER = 'krg-skip-ok';

const reasonOf = (test, consoleLines) => {
  if (test.fullName.includes(SKIP_MARKER)) return '';
  return (
    consoleLines.find((line) => line.includes(SKIP_MARKER)) ?? consoleLines.find((line) => /skip/i.test(line))
  );
};

class SkipReporter {
  constructor(globalConfig) {
    // With -t everything else is "pending" by wish: nothing to explain.
    this.enabled = !globalConfig.testNamePattern;
    this.unexplained = [];
  }

  onTestResult(_test, result) {
    if (!this.enabled) return;
    const consoleLines = (result.console ?? []).flatMap((entry) => entry.message.split('\n'));
    for (const test of result.testResults.filter((result) => result.status === 'pending')) {
      const reason = reasonOf(test, consoleLines);
      process.stderr.write(`skipped: ${test.fullName}${reason ? `: ${reason}` : ''}\n`);
      if (reason === undefined || (reason !== '' && !reason.includes(SKIP_MARKER)))
        this.unexplained.push(test.fullName);
    }
  }

  onRunComplete() {
    if (!process.env.CI || process.env.CI === 'false' || this.unexplained.length === 0) return;
    this.error = new Error(
      `In CI, a skipped test must print ${SKIP_MARKER} and a reason. These tests did not: ` +
        `${this.unexplained.join('; ')}.`,
    );
    process.stderr.write(`${this.error.message}\n`);
  }

  /** What makes jest fail although no test did. */
  getLastError() {
    return this.error;
  }
}

module.exports = SkipReporter;
