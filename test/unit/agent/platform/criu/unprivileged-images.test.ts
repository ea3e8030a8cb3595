// Tests the preparation of CRIU's images for a restore without root privileges. Only root can apply or remove
// some of the thread attributes in the images.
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

// Builds a core image. The thread_core_entry has a nice value, a scheduling policy and a priority, and the
// creds contain 32-bit halves of two capability sets.
function core(nice: number, policy: number, oomScore = 0): Buffer {
  const creds = Writer.create().uint32(80).uint32(1).uint32(96).uint32(0xfeffffff).uint32(96).uint32(0x1ff);
  const thread = Writer.create().uint32(24).sint32(nice).uint32(32).uint32(policy).uint32(40).uint32(7);
  thread.uint32(82).bytes(creds.finish());
  const message = Writer.create().uint32(26).bytes(Writer.create().uint32(112).int32(oomScore).finish());
  return imageOf(Buffer.alloc(8), [
    { message: Buffer.from(message.uint32(42).bytes(thread.finish()).finish()), raw: Buffer.alloc(0) },
  ]);
}

test('reports all scheduling attributes if any of them requires root, and nothing otherwise', () => {
  expect(privilegedSchedulingIn(core(0, 0))).toBeUndefined();
  expect(privilegedSchedulingIn(core(19, 5, 200))).toBeUndefined(); // SCHED_IDLE
  expect(privilegedSchedulingIn(core(-5, 0))).toBe('-5:0:7:0');
  // SCHED_FIFO with SCHED_RESET_ON_FORK
  expect(privilegedSchedulingIn(core(0, 0x40000001))).toBe('0:1073741825:7:0');
  expect(privilegedSchedulingIn(core(3, 3, -500))).toBe('3:3:7:-500');
});

test('removes supplementary groups that the user has left', () => {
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

test('sets the full bounding set and changes nothing else', () => {
  const [entry] = entriesOf(withFullBoundingSet(core(0, 0)));
  const creds = bytesIn(bytesIn(entry?.message ?? Buffer.alloc(0), 5) ?? Buffer.alloc(0), 10);
  expect(fieldsOf(creds ?? Buffer.alloc(0)).map(({ number, value }) => [number, value])).toEqual([
    [10, 1n],
    [12, 0xffffffffn],
    [12, 0xffffffffn],
  ]);
});

test("gives the image files to the user, but keeps the directories root's so that no file can be replaced", () => {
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

test('prevents the user from replacing collected images, even from a working directory inside the dump', async () => {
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
