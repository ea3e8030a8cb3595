// Tests which file servers receive a deadlock probe.
import { EventEmitter } from 'node:events';
import { DeadlockProbeRelay } from '../../../../../agent/migration/sandbox/deadlock-probes';
import { FRAME } from '../../../../../agent/platform/wire/frames';
import type { NativeLink } from '../../../../../agent/platform/native/native-link';

class FakeLink extends EventEmitter {
  readonly send = jest.fn(() => true);

  constructor(relay: DeadlockProbeRelay, uid: number) {
    super();
    relay.add(this as unknown as NativeLink, uid);
  }

  probe(bytes = 8): void {
    this.emit('frame', { type: FRAME.deadlockProbe, payload: Buffer.alloc(bytes) });
  }
}

test("relays a probe of bounded size only to the user's other running servers", () => {
  const relay = new DeadlockProbeRelay();
  const links = [1000, 1000, 1000, 1001].map((uid) => new FakeLink(relay, uid));
  links[2]?.emit('close');
  links[0]?.probe();
  links[0]?.probe(1000);
  expect(links.map(({ send }) => send.mock.calls.length)).toEqual([0, 1, 0, 0]);
});

test('drops the probes for a server that does not read them', () => {
  const relay = new DeadlockProbeRelay();
  const [sender, receiver] = [new FakeLink(relay, 1000), new FakeLink(relay, 1000)];
  receiver.send.mockReturnValue(false);
  sender.probe();
  sender.probe();
  expect(receiver.send).toHaveBeenCalledTimes(1);
  receiver.emit('drain');
  sender.probe();
  expect(receiver.send).toHaveBeenCalledTimes(2);
});
