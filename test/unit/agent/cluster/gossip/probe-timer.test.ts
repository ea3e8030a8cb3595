// Tests the measurement of round-trip times with the failure detector's pings.
import { ProbeTimer } from '../../../../../agent/cluster/gossip/probe-timer';

const ping = (seq: number) => ({ kind: 'ping', seq, updates: [] }) as const;
const ack = (seq: number) => ({ kind: 'ack', seq, updates: [] }) as const;

test('times a ping from its first copy, and only by the first ack of the pinged peer', () => {
  const timer = new ProbeTimer();
  timer.onSend(2, ping(7), 100);
  timer.onSend(2, ping(7), 119);
  expect([
    timer.onReceive(3, ack(7), 0, 101),
    timer.onReceive(2, ack(6), 0, 102),
    timer.onReceive(2, ack(7), 0, 120),
    timer.onReceive(2, ack(7), 0, 139),
  ]).toEqual([undefined, undefined, 20, undefined]);
});

test('gives the measurement to a peer that only answers pings', () => {
  const [prober, probed] = [new ProbeTimer(), new ProbeTimer()];
  const exchange = (seq: number, nowMs: number): number | undefined => {
    const { roundTripUs = 0 } = prober.onSend(2, ping(seq), nowMs);
    prober.onReceive(2, ack(seq), 0, nowMs + 20);
    return probed.onReceive(1, ping(seq), roundTripUs, nowMs + 10);
  };
  expect([exchange(1, 0), exchange(2, 700)]).toEqual([undefined, 20]);
});
