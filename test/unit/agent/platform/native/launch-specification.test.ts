// Tests which entries of a launch specification from another node reach root in the shim.
import { splitLaunchSpecification } from '../../../../../agent/platform/native/launch-specification';

const encode = (entries: readonly string[]): Buffer =>
  Buffer.from(entries.map((entry) => `${entry}\0`).join(''), 'latin1');

test('gives root only credentials, limits, priorities and the session role', () => {
  const privileged = ['users=1:2:3', 'limit=7:1024:18446744073709551615', 'nice=-5', 'leads=terminal'];
  const unprivileged = ['arg=users=0:0:0', 'env=A=\xff\n', 'open=3:0:0:/etc/shadow', 'cwd=/root', 'unknown'];
  expect(splitLaunchSpecification(encode([...unprivileged, ...privileged]))).toEqual({
    privileged,
    unprivileged: encode(unprivileged),
  });
});

test.each([
  'users=0',
  'users',
  'users=0:0:0\n',
  'group=-1',
  'oom=../x',
  'leads=all',
  `limit=0:0:${'9'.repeat(21)}`,
])('rejects the entry %j', (entry) =>
  expect(() => splitLaunchSpecification(encode([entry]))).toThrow('is malformed'),
);
