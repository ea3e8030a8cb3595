// Tests that the C programs that take a user's credentials from the agent never fall back to root.
import { randomBytes } from 'node:crypto';
import { encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { clusterPort } from '../helpers/cluster-port';
import { SandboxEndpoint } from '../helpers/sandbox';

const USER = { uid: 100, gid: 101 };
const ENCODED_USER = encodeControl('User', USER);
const UNUSED_FIELD = 15 << 3;

describe.each([
  ['krg-homefs', 'HomefsListen'],
  ['krg-netproxy', 'NetproxyListen'],
] as const)('%s', (program, message) => {
  async function listen(uid: number, corrupt?: (payload: Buffer) => void): Promise<void> {
    const transport = { endpoints: (await clusterPort()).endpoints, token: randomBytes(32) };
    const user = { ...USER, uid };
    const payload = encodeControl(message, { transport, user, exportsOnly: false, filterAddresses: false });
    corrupt?.(payload);
    const home = await SandboxEndpoint.start('home', program);
    await home.request(FRAME.listen, payload, FRAME.listening).finally(() => home.end());
  }

  test('rejects a user without an ID', async () => {
    const hideUid = (payload: Buffer): void =>
      void (payload[payload.lastIndexOf(ENCODED_USER)] = UNUSED_FIELD);
    await expect(listen(USER.uid, hideUid)).rejects.toThrow('lacks a required field');
  });

  test('rejects the user ID that setresuid(2) ignores', async () => {
    await expect(listen(2 ** 32 - 1)).rejects.toThrow('invalid user or group ID');
  });
});
