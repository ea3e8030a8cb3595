// Tests the filters for the calls that test/cluster/membership/defaults.test.ts does not reach with a command.
import { hideOtherUsers } from '../../../../../agent/api/services/hide-other-users';
import type { LocalHandlers } from '../../../../../proto';

jest.mock('../../../../../agent/platform/linux/proc/hidepid', () => ({ seesOnlyOwnProcesses: () => true }));

const [OWN, OTHER] = [{ uid: 1000 }, { uid: 1001 }];
const wrap = (handlers: object): LocalHandlers =>
  hideOtherUsers(handlers as LocalHandlers, () => ({ uid: 1000, pid: 0 }), {} as never);

test.each([
  ['Jobs', { jobs: [OWN, OTHER] }, { jobs: [OWN] }],
  ['History', { nodes: [{ node: 1, spans: [OTHER, OWN] }] }, { nodes: [{ node: 1, spans: [OWN] }] }],
] as const)(
  "omits other users' rows from %s, without changing the shared reply",
  (method, reply, expected) => {
    const shared = JSON.stringify(reply);
    const respond = jest.fn();
    wrap({ [method]: (_: unknown, done: typeof respond) => void done(null, reply) })[method](
      {} as never,
      respond,
    );
    expect(respond).toHaveBeenCalledWith(null, expected);
    expect(JSON.stringify(reply)).toBe(shared);
  },
);

test("omits other users' processes, and log entries of unknown users, from a watch stream", () => {
  const entries = [
    { kind: 'node' },
    { kind: 'refused', ...OWN },
    { kind: 'refused', ...OTHER },
    { kind: 'note' },
  ];
  const [write, done] = [jest.fn(), jest.fn()];
  const Watch: LocalHandlers['Watch'] = (stream) =>
    void stream.write({ processes: [OTHER, OWN], entries }, done);
  wrap({ Watch }).Watch({ write } as never);
  expect(write).toHaveBeenCalledWith({ processes: [OWN], entries: entries.slice(0, 2) }, done);
});
