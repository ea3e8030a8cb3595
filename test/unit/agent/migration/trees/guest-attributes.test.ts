// Tests when the node that runs a guest asks the home node to repeat a change of the guest's attributes.
import { changeGuestAttributes } from '../../../../../agent/migration/trees/guest-attributes';
import { setAttributes } from '../../../../../agent/platform/native/procctl';

const tree = { pid: 65_601, generation: 1, migrationId: 0 };
const mockGuest = { record: { generation: 1, user: { uid: 1234, gid: 1234 } } };
const agent = {
  cgroups: { isIdleGuest: () => false },
  guests: { get: () => mockGuest },
  nativeDirectory: '/',
  table: {
    refreshChanged: jest.fn(),
    byPid: () => ({ kind: 'guest', outerPid: 7, stat: { startTicks: 1 } }),
  },
};
const LIMIT = { limits: [{ resource: 7, hard: 50 }] };

jest.mock('../../../../../agent/migration/trees/nested-trees', () => ({ enclosingGuestOf: () => mockGuest }));
jest.mock('../../../../../agent/platform/native/procctl', () => ({ setAttributes: jest.fn() }));

test.each([
  ['postpones a limit of a frozen guest', LIMIT, true, 'migration-in-progress'],
  ['applies a limit of a running guest', LIMIT, false, undefined],
  ['applies the nice value of a frozen guest', { nice: 5 }, true, undefined],
])('%s', async (_name, changes, isFrozen, code) => {
  const helper = jest
    .mocked(setAttributes)
    .mockReset()
    .mockResolvedValue([{ error: 0 }]);
  const frozen = { containsProcess: () => isFrozen };
  const outcome = await changeGuestAttributes(agent as never, frozen, { tree, pid: tree.pid, changes });
  expect(outcome.refusal?.code).toBe(code);
  expect(helper).toHaveBeenCalledTimes(code === undefined ? 1 : 0);
});
