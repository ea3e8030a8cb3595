// Jest reporter that lists every skipped test with the reason for the skip. In CI, the reporter fails the run
// unless the skip is marked as intended: `krg-skip-ok` and a reason must appear in the test's title, in the
// title of its describe block, or in the console output of its file. Files that
// privileged-runner.cjs skips are reported together, in one message.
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
    // With -t, Jest reports all deselected tests as "pending". Such skips need no explanation.
    this.enabled = !globalConfig.testNamePattern;
    this.unexplained = [];
    this.unprivilegedSkips = 0;
  }

  onTestResult(_test, result) {
    if (result.missingPrerequisite !== undefined) {
      this.missing = result.missingPrerequisite;
      this.unprivilegedSkips += 1;
      return;
    }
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
    if (this.unprivilegedSkips > 0)
      process.stderr.write(
        `skipped: ${this.unprivilegedSkips} test files (${SKIP_MARKER}). Missing: ${this.missing}\n`,
      );
    if (!process.env.CI || process.env.CI === 'false' || this.unexplained.length === 0) return;
    this.error = new Error(
      `In CI, a skipped test must print ${SKIP_MARKER} and a reason. These tests did not: ` +
        `${this.unexplained.join('; ')}.`,
    );
    process.stderr.write(`${this.error.message}\n`);
  }

  /** Called by Jest after the run. A returned error fails the run even if all tests passed. */
  getLastError() {
    return this.error;
  }
}

module.exports = SkipReporter;
