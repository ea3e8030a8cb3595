// Tests the edits to timers in CRIU's images: making absolute timers relative, and rearming timers that
// expired during the dump.
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../../../../agent/platform/criu/image-format';
import { withDueTimers, withRelativeTimers } from '../../../../../agent/platform/criu/image-timers';

const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);
const TIMER = 12; // the timerfd field of file_entry
const OTHER = 2;

// Builds a file_entry of type 17 (timerfd). The nested message in field `kind` has the values 1, `flags` and
// 3 in fields 4, 6 and 7.
function fileEntry(kind: number, flags: number): { message: Buffer; raw: Buffer } {
  const entry = Writer.create()
    .uint32(0x08)
    .uint32(17)
    .uint32((kind << 3) | 2)
    .fork();
  entry.uint32(0x20).uint32(1).uint32(0x30).uint32(flags).uint32(0x38).uint32(3);
  return { message: Buffer.from(entry.ldelim().finish()), raw: Buffer.alloc(0) };
}

test('makes absolute timers relative, except those with TFD_TIMER_CANCEL_ON_SET', () => {
  expect(
    withRelativeTimers(
      imageOf(HEADER, [fileEntry(TIMER, 1), fileEntry(OTHER, 1), fileEntry(TIMER, 0), fileEntry(TIMER, 3)]),
    ),
  ).toEqual(
    imageOf(HEADER, [fileEntry(TIMER, 0), fileEntry(OTHER, 1), fileEntry(TIMER, 0), fileEntry(TIMER, 3)]),
  );
});

// Encodes a protobuf message from pairs of field number and value. A Buffer value becomes a nested message.
function message(fields: readonly (readonly [number, number | Buffer])[]): Buffer {
  const writer = Writer.create();
  for (const [number, value] of fields)
    if (typeof value === 'number') writer.uint32(number << 3).uint64(value);
    else writer.uint32((number << 3) | 2).bytes(value);
  return Buffer.from(writer.finish());
}

const alarmTimer = (microseconds: number): Buffer =>
  message([1, 2, 3, 4].map((field) => [field, field === 4 ? microseconds : 0]));
const posixTimer = (signal: number, nanoseconds: number): Buffer =>
  message([3, 9, 10].map((field) => [field, field === 3 ? signal : field === 10 ? nanoseconds : 0]));
const core = (...timers: readonly Buffer[]): Buffer =>
  imageOf(HEADER, [
    {
      message: message([
        [3, message([[7, message(timers.map((timer, index) => [index === 0 ? 1 : 4, timer]))]])],
      ]),
      raw: Buffer.alloc(0),
    },
  ]);

test('rearms only the timers that expired after CRIU read the pending signals', () => {
  const [SIGUSR1, SIGALRM] = [10, 14];
  const lateSignals = 1n << BigInt(SIGALRM - 1);
  const before = core(
    alarmTimer(0),
    posixTimer(SIGUSR1, 0),
    posixTimer(SIGALRM, 0),
    posixTimer(SIGALRM, 700),
  );
  expect(withDueTimers(before, lateSignals)).toEqual(
    core(alarmTimer(0), posixTimer(SIGUSR1, 0), posixTimer(SIGALRM, 1), posixTimer(SIGALRM, 700)),
  );
  expect(withDueTimers(core(alarmTimer(0)), lateSignals)).toEqual(core(alarmTimer(1)));
  expect(withDueTimers(before, 1n)).toBe(before);
});
