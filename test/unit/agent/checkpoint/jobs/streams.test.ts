// Tests two steps of restarting a job from a checkpoint: choosing the kinds of standard streams that replace
// the original pipes and terminals, and finding the end offsets of files that the job appended to.
import { Writer } from 'protobufjs/minimal';
import { appendedEnds } from '../../../../../agent/platform/criu/images';
import { streamKinds } from '../../../../../agent/checkpoint/jobs/auto-restart';
import { imageOf } from '../../../../../agent/platform/criu/image-format';

const channel = (fd: number, kind: 'pipe' | 'sock' | 'tty' | 'file', direction: 'in' | 'out' | 'io') => ({
  ...{ id: fd, fd, kind, direction },
  restoreKey: '',
});

test.each([
  ['a job with only files', [], 'none,none,none'],
  [
    'a terminal with output redirected to a file',
    [channel(0, 'tty', 'io'), channel(2, 'tty', 'io')],
    'tty,none,tty',
  ],
  ['a pipe on standard input', [channel(0, 'pipe', 'in')], 'pipe,none,none'],
  ['pipes on other descriptors', [channel(5, 'pipe', 'in'), channel(6, 'pipe', 'out')], 'pipe,pipe,none'],
  ['a terminal on another descriptor', [channel(3, 'tty', 'io')], 'none,none,tty'],
])('chooses the standard streams for %s', (_label, channels, kinds) => {
  expect(streamKinds(channels).join()).toBe(kinds);
});

test('finds the highest offset among all descriptors of an appended file', () => {
  const file = (name: string, flags: number, pos: number): { message: Buffer; raw: Buffer } => {
    const reg = Writer.create().uint32(16).uint32(flags).uint32(24).uint32(pos).uint32(50).string(name);
    const message = Buffer.from(Writer.create().uint32(26).bytes(reg.finish()).finish());
    return { message, raw: Buffer.alloc(0) };
  };
  const files = [file('/log', 0o2001, 40), file('/log', 0o2001, 90), file('/other', 1, 7)];
  const image = imageOf(Buffer.alloc(8), files);
  expect(appendedEnds(image)).toEqual(new Map([['/log', 90]]));
});
