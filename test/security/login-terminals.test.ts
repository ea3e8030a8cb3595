// Tests that the agent does not look up a path that a user has registered as the terminal of a login session. The
// path could lead to a file system that does not respond. Needs no lab.
import fs from 'node:fs';
import { UserPresence } from '../../agent/platform/linux/user-presence';

afterEach(() => jest.restoreAllMocks());

test("only terminals in root's directories are looked up", async () => {
  const terminals = ['tty1', 'shm/link', 'pts/3', 'pts/../shm/link', '/tmp/link', 'ttyS0'];
  const readFile = (path: string): string | Buffer =>
    path === '/run/utmp' ? Buffer.alloc(0) : `TTY=${terminals[Number(path.at(-1))]}\n`;
  jest.spyOn(fs, 'readdirSync').mockReturnValue(Object.keys(terminals) as never);
  jest.spyOn(fs, 'readFileSync').mockImplementation(readFile as never);
  const stat = jest.spyOn(fs, 'statSync').mockReturnValue({ atimeMs: 7 } as never);
  const inputMs = await new UserPresence('auto').lastInputMs(0, 0);
  const paths = stat.mock.calls.map(([path]) => path);
  jest.restoreAllMocks();
  expect([inputMs, paths]).toEqual([7, ['/dev/tty1', '/dev/pts/3', '/dev/ttyS0']]);
});
