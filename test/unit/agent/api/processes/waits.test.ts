// Tests the file barrier that follows a guest's krgwait.
import { ProcessWaits, type AwaitCall } from '../../../../../agent/api/processes/waits';
import { Peers } from '../../../../../agent/cluster/rpc/peers';

test.each([
  ['a trusted', false, ['FileBarrier']],
  ['an untrusted', true, []], // the home node would refuse the call until the barrier's timeout
])(
  'a guest on %s node waits for the barriers that the node may request',
  async (_kind, isUntrusted, expected) => {
    const methods: string[] = [];
    const peers = Object.create(Peers.prototype, {
      self: { value: { id: 2, isUntrusted } },
      members: { value: [] },
      call: {
        value: (_node: number, method: string) => (methods.push(method), Promise.resolve({ ok: true })),
      },
    }) as Peers;
    const guests = { ofCgroup: () => ({ record: { home: 1, sandbox: { hasFiles: true } } }) };
    const waits = new ProcessWaits({ peers, guests, cgroups: { nameOf: () => 'guest' } } as never);
    const actor = { uid: 1000, gid: 1000, pid: 0, userName: '' };
    await new Promise((resolve) =>
      waits.waitForCaller({ request: { pid: 5 } } as AwaitCall, actor, 7, resolve),
    );
    expect(methods).toEqual(expected);
  },
);
