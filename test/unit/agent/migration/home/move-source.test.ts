// What a home believes of what the node says on which a program of its runs.
import { readDescription } from '../../../../../agent/migration/home/move-source';
import type { UnitDescription__Output } from '../../../../../proto';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const PID = (1 << 16) + 100;
const ANNA = { uid: 1000, gid: 1000, groups: [27], bounding: 7 };
const LIMITS = { cpus: 1, memoryBytes: 4096, pids: 9 };
// as root's, without its limits, and with somebody else's files
const told = {
  unit: { pid: PID, incarnation: 1, move: 0 },
  members: [{ pid: PID, uid: 0, capabilities: '../../system.slice' }],
  terminals: { own: [{ index: 3, path: '/dev/watchdog' }], holders: [] },
  user: null,
  limits: null,
  room: { id: 'x', home: 2 },
  unserved: '',
} as unknown as UnitDescription__Output;

const read = (source: number, user: typeof ANNA | null | undefined): UnitDescription__Output => {
  const peers = { isBelieved: (id: number) => id !== 3 };
  const awayUnits = { get: () => ({ user, record: { limits: LIMITS } }) };
  return readDescription({ peers, awayUnits } as never, source, {
    ok: true,
    value: { refusal: null, description: told },
  });
};

test('a program that comes from a host has the rights and limits that it has at home, whatever that says', () => {
  expect(read(2, ANNA)).toMatchObject({ user: null, limits: null, members: [{ uid: 0 }] });
  expect(read(3, ANNA)).toMatchObject({
    user: ANNA,
    limits: LIMITS,
    room: null,
    terminals: { own: [] },
    members: [{ pid: PID, uid: 1000, capabilities: '' }],
  });
});

test("what nobody is at home any more, or is root's there, does not come from a host", () => {
  for (const user of [null, undefined])
    expect(() => read(3, user)).toThrow(
      expect.objectContaining({ refusal: refusalLike('owner-unknown') }) as Error,
    );
});
