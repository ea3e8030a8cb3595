// What the task test/fixtures/lines.mjs has to write, whatever becomes of it meanwhile: each line once, and in
// order.

export function expectAllLines(stdout: string): void {
  const written = stdout.trimEnd().split('\n');
  const count = written.length - 1;
  expect(written.slice(0, -1)).toEqual(Array.from({ length: count }, (_, index) => `line ${index + 1}`));
  expect(written.at(-1)).toMatch(new RegExp(`^end after ${count}, user \\d+$`));
}
