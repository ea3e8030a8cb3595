// An assertion for tests that run the JavaScript task test/fixtures/lines.mjs, which prints numbered lines.

/**
 * Asserts that the task printed every line exactly once and in order, followed by its final summary line,
 * regardless of any migrations or failures in between.
 */
export function expectAllLines(stdout: string): void {
  const written = stdout.trimEnd().split('\n');
  const count = written.length - 1;
  expect(written.slice(0, -1)).toEqual(Array.from({ length: count }, (_, index) => `line ${index + 1}`));
  expect(written.at(-1)).toMatch(new RegExp(`^end after ${count}, user \\d+$`));
}
