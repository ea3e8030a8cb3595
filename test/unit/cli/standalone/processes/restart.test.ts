// Tests the argument parser of `restart`, the command that restarts a process from a checkpoint.
import { requestFor } from '../../../../../cli/standalone/processes/restart';

test.each([
  [['65602'], undefined, { pid: 65_602, version: 0, directory: '' }],
  [['65602', '2'], '/saved', { pid: 65_602, version: 2, directory: '/saved' }],
  [['/saved/65602/v1'], undefined, { pid: 0, version: 0, directory: '/saved/65602/v1' }],
])('parses restart %j with --dir %s', (args, dir, expected) =>
  expect(requestFor(args, dir)).toEqual({ ok: true, value: expected }),
);

test.each([
  [[], /^no checkpoint was specified\. /],
  [['sleep'], /^invalid PID "sleep"\. /],
  [['65602', 'v2'], /^invalid checkpoint version "v2"\. /],
])('rejects restart %j with an explanation', (args, message) =>
  expect(requestFor(args, undefined)).toMatchObject({
    ok: false,
    error: { kind: 'bad-input', message: expect.stringMatching(message) as string },
  }),
);
