// Tests the transfer of the manifest of a migrating process tree.
import { encodeFrame, FRAME } from '../../../../../agent/platform/wire/frames';
import { ManifestReceiver, sendManifest } from '../../../../../agent/migration/common/tree-manifest';
import type { TransferEnd } from '../../../../../proto';
import { validateMessage } from '../../../../../proto/validate';
import { overTheWire } from '../../../../helpers/tree-manifest';

const PLAN = {
  mode: 'postcopy',
  lazy: [{ pid: 65601, ranges: [{ start: 0x7f0000000000, end: 0x7f0000100000 }] }],
  precopyRounds: 2,
} as const;
const DESCRIPTION = { processes: [{ pid: 65601, comm: 'awk', args: ['awk', '{}'] }] };
const state = (bytes: number): Buffer => encodeFrame(FRAME.state, Buffer.alloc(bytes, 10));

test.each([
  ['no', [], 1],
  ['little', [3], 1],
  ['2.4 MB of', [800_000, 800_000, 800_000], 3],
])('delivers a manifest with %s stream state', async (_amount, frameSizes, expectedCalls) => {
  const streams = Buffer.concat(frameSizes.map(state));
  const receiver = new ManifestReceiver();
  const call = jest.fn((_node: number, _method: string, request: TransferEnd) => {
    expect(receiver.manifest).toBeUndefined();
    receiver.add(overTheWire(request));
    return Promise.resolve({ ok: true, value: { refusal: null } });
  });
  const manifest = { ...PLAN, description: DESCRIPTION, streams };
  expect(await sendManifest({ call } as never, 2, { pid: 65601 }, manifest, 1000)).toBeUndefined();
  expect(call).toHaveBeenCalledTimes(expectedCalls);
  expect(receiver.manifest).toMatchObject({ ...PLAN, description: { ...DESCRIPTION, files: [] } });
  expect(receiver.manifest?.streams.equals(streams)).toBe(true);
});

test('rejects forged contents that would inject arguments into a program run by root', () => {
  const description = { processes: [{ pid: 65601, comm: 'awk\0user=root' }] };
  expect(validateMessage('TransferEnd', overTheWire({ manifest: { description } }))).toBe(
    'manifest.description.processes.comm contains a NUL character',
  );
  const streams = Buffer.concat([state(3), encodeFrame(FRAME.plan, Buffer.from('arg=/tmp/x\0'))]);
  expect(() => new ManifestReceiver().add(overTheWire({ streams }))).toThrow('invalid stream state');
});

test('rejects a manifest without a description or with an unknown mode', () => {
  for (const manifest of [{ mode: 'copy' }, { mode: 'auto', description: DESCRIPTION }])
    expect(() => new ManifestReceiver().add(overTheWire({ manifest }))).toThrow('the manifest lacks');
});

test("rejects stream state that is large enough to exhaust the agent's memory", () => {
  const receiver = new ManifestReceiver();
  const part = { streams: state(1_000_000), manifest: null };
  expect(() => {
    for (let count = 0; count < 101; count++) receiver.add(part);
  }).toThrow('exceeds the size limit');
});
