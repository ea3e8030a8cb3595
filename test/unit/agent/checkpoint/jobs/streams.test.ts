// What stands for the other ends of a job's streams, and where files that it appended to have ended.
import { Writer } from 'protobufjs/minimal';
import { appendedEnds } from '../../../../../agent/platform/criu/images';
import { streamKinds } from '../../../../../agent/checkpoint/jobs/auto-restart';
import { imageOf } from '../../../../../agent/platform/criu/image-format';

const channel = (fd: number, kind: 'pipe' | 'sock' | 'tty' | 'file', direction: 'in' | 'out' | 'io') => ({
  ...{ id: fd, fd, kind, direction },
  restoreKey: '',
});

test.each([
  ['files alone', [], 'none,none,none'],
  ['a terminal, output in a file', [channel(0, 'tty', 'io'), channel(2, 'tty', 'io')], 'tty,none,tty'],
  ['the end of a pipe', [channel(0, 'pipe', 'in')], 'pipe,none,none'],
  ['pipes at other numbers', [channel(5, 'pipe', 'in'), channel(6, 'pipe', 'out')], 'pipe,pipe,none'],
  ['a terminal at another number', [channel(3, 'tty', 'io')], 'none,none,tty'],
])('%s', (_label, channels, kinds) => {
  expect(streamKinds(channels).join()).toBe(kinds);
});

test('the last write to a file that is appended to, by any of its descriptors', () => {
  const file = (name: string, flags: number, pos: number): { message: Buffer; raw: Buffer } => {
    const reg = Writer.create().uint32(16).uint32(flags).uint32(24).uint32(pos).uint32(50).string(name);
    const message = Buffer.from(Writer.create().uint32(26).bytes(reg.finish()).finish());
    return { message, raw: Buffer.alloc(0) };
  };
  const files = [file('/log', 0o2001, 40), file('/log', 0o2001, 90), file('/other', 1, 7)];
  const image = imageOf(Buffer.alloc(8), files);
  expect(appendedEnds(image)).toEqual(new Map([['/log', 90]]));
});
