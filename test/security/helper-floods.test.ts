// Tests that the peer of krg-netproxy or krg-pages cannot keep the helper from returning to its event loop,
// where the helper follows the agent's orders.
import { execFileSync } from 'node:child_process';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const compile = (name: string, link: string): string =>
  compileWithNative(scratch.path, name, [link, 'shared.a'], ['-lssl', '-lcrypto', '-lprotobuf-c']);
const run = (program: string, ...args: number[]): string[] =>
  execFileSync(program, args.map(String), { encoding: 'utf8' }).trimEnd().split('\n');

describe('krg-netproxy', () => {
  let program: string;
  beforeAll(() => {
    program = compile('flooded-netproxy', 'sandbox/netproxy/common/link.o');
  });

  test('handles a flood of messages in several turns, and loses none', () => {
    const handled = run(program, 0, 1000).map(Number);
    expect(handled[0]).toBeLessThan(100);
    expect(handled.at(-1)).toBe(1000);
  });

  test('closes a connection with a flood of TLS key updates', () => {
    expect(run(program, 2, 1)).toEqual(['1']);
    expect(run(program, 100, 1)).toEqual(['closed']);
  });
});

test('krg-pages receives a message of very many TLS records in several turns', () => {
  const handled = run(compile('flooded-pages', 'migration/pages/link.o'));
  expect([handled[0], handled.at(-1)]).toEqual(['0', '1']);
});
