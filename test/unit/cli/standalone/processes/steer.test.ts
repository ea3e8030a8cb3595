// Tests the helper that sends signals and changes nice values across the cluster for top and htop running
// under krgtop. The helper reads one request per line and replies with an errno.
import { Readable } from 'node:stream';
import { parseRequest, steer } from '../../../../../cli/standalone/processes/steer';
import { captureTerminal } from '../captured-terminal';
import { startFakeAgent } from '../fake-agent';

test.each([
  ['kill 8388700 15', { action: 'kill', value: 15, targets: [{ kind: 'process', id: 8388700 }] }],
  ['renice 65601 -5', { action: 'renice', value: -5, targets: [{ kind: 'process', id: 65601 }] }],
  ['kill -65601 15', undefined],
  ['wait 65601 1', undefined],
  ['', undefined],
])('parses %p as %p', (line, act) => {
  expect(parseRequest(line)).toEqual(act);
});

test('replies with 0, the errno from the kernel, EHOSTUNREACH for an unreachable node, or EINVAL for invalid input', async () => {
  const results = [{ errno: 0 }, { errno: 3 }, { message: 'n2 does not answer' }];
  const agent = await startFakeAgent({ act: () => ({ results: results.splice(0, 1) }) });
  const terminal = captureTerminal('krgtop');
  try {
    expect(
      await steer(Readable.from(['kill 65601 15\nkill 65602 15\n', 'renice 131137 5\nhello\n']), terminal),
    ).toBe(0);
  } finally {
    agent.stop();
  }
  expect(terminal.out()).toBe('0\n3\n113\n22\n');
});
