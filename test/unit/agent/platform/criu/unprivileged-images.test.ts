// What CRIU's images of threads say that only root can give, or take away.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import {
  prepareImagesForUser,
  createDumpDirectory,
  privilegedSchedulingIn,
  collectImages,
  withFullBoundingSet,
  withGroups,
} from '../../../../../agent/platform/criu/unprivileged-images';
import { bytesIn, entriesOf, fieldsOf, imageOf } from '../../../../../agent/platform/criu/image-format';

// thread_core_entry with nice, policy and priority, and creds with the halves of two sets.
function core(nice: number, policy: number, oomScore = 0): Buffer {
  const creds = Writer.create().uint32(80).uint32(1).uint32(96).uint32(0xfeffffff).uint32(96).uint32(0x1ff);
  const thread = Writer.create().uint32(24).sint32(nice).uint32(32).uint32(policy).uint32(40).uint32(7);
  thread.uint32(82).bytes(creds.finish());
  const message = Writer.create().uint32(26).bytes(Writer.create().uint32(112).int32(oomScore).finish());
  return imageOf(Buffer.alloc(8), [
    { message: Buffer.from(message.uint32(42).bytes(thread.finish()).finish()), raw: Buffer.alloc(0) },
  ]);
}

test('a rank that a user can give is not told, any other with all that belongs to it', () => {
  expect(privilegedSchedulingIn(core(0, 0))).toBeUndefined();
  expect(privilegedSchedulingIn(core(19, 5, 200))).toBeUndefined(); // SCHED_IDLE
  expect(privilegedSchedulingIn(core(-5, 0))).toBe('-5:0:7:0');
  expect(privilegedSchedulingIn(core(0, 0x40000001))).toBe('0:1073741825:7:0'); // SCHED_FIFO, not for its children
  expect(privilegedSchedulingIn(core(3, 3, -500))).toBe('3:3:7:-500');
});

test('groups that its user has left are not given back', () => {
  const creds = Writer.create().uint32(8).uint32(7).uint32(112).uint32(50).uint32(112).uint32(60).finish();
  const thread = Writer.create().uint32(82).bytes(creds).finish();
  const message = Buffer.from(Writer.create().uint32(42).bytes(thread).finish());
  const image = imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]);
  expect(withGroups(image, [50, 60, 70])).toBe(image);
  const [entry] = entriesOf(withGroups(image, [60]));
  const remainingCreds = bytesIn(bytesIn(entry?.message ?? Buffer.alloc(0), 5) ?? Buffer.alloc(0), 10);
  expect(fieldsOf(remainingCreds ?? Buffer.alloc(0)).map(({ number, value }) => [number, value])).toEqual([
    [1, 7n],
    [14, 60n],
  ]);
});

test('its bounding set becomes the whole one, and nothing else changes', () => {
  const [entry] = entriesOf(withFullBoundingSet(core(0, 0)));
  const creds = bytesIn(bytesIn(entry?.message ?? Buffer.alloc(0), 5) ?? Buffer.alloc(0), 10);
  expect(fieldsOf(creds ?? Buffer.alloc(0)).map(({ number, value }) => [number, value])).toEqual([
    [10, 1n],
    [12, 0xffffffffn],
    [12, 0xffffffffn],
  ]);
});

test('images become those of their user, who can exchange none that root reads or removes', () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-images-'));
  try {
    mkdirSync(join(directory, '1'));
    writeFileSync(join(directory, '1/pages-1.img'), '');
    prepareImagesForUser(directory, { uid: 4711, gid: 4712, groups: [], bounding: 0 });
    const ownerAndMode = (name: string): number[] => {
      const { uid, mode } = statSync(join(directory, name));
      return [uid, mode & 0o7777];
    };
    expect([ownerAndMode('.'), ownerAndMode('1')]).toEqual([
      [0, 0o755],
      [0, 0o755],
    ]);
    expect([ownerAndMode('restore.log')[0], ownerAndMode('1/pages-1.img')[0]]).toEqual([4711, 4711]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('when root reads what CRIU has written its user can exchange nothing, wherever he stands', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-images-'));
  const [dumpDir, images] = [join(directory, 'place'), join(directory, 'images')];
  try {
    mkdirSync(images);
    createDumpDirectory(dumpDir, { uid: 4711, gid: 4712, groups: [], bounding: 0 });
    const script =
      'mkdir inner; echo >core-1.img; read go; ln -s /etc/passwd core-2.img || ln -s / inner/there';
    const user = spawn('/bin/sh', ['-c', `echo; ${script}`], {
      uid: 4711,
      gid: 4712,
      cwd: dumpDir,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    await once(user.stdout, 'data');
    while (!readdirSync(dumpDir).includes('core-1.img')) await new Promise(setImmediate);
    await collectImages(dumpDir, images);
    user.stdin.write('\n');
    expect(await once(user, 'exit')).toEqual([1, null]);
    expect(readdirSync(images)).toEqual(['core-1.img']);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
