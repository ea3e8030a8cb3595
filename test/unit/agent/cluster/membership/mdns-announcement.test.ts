// Tests the size filter on the multicast DNS queries that anyone on the network can send to the cluster's
// first node.
import { isSmallQuery } from '../../../../../agent/cluster/membership/mdns-announcement';

const [PTR, INTERNET] = [12, 1];

function mdnsQuery(name: readonly string[], count: number): Buffer {
  const labels = name.flatMap((label) => [label.length, ...Buffer.from(label)]);
  const first = [...labels, 0, 0, PTR, 0, INTERNET];
  const repeats = Array.from({ length: count - 1 }, () => [0xc0, 12, 0, PTR, 0, INTERNET]).flat();
  return Buffer.from([0, 0, 0, 0, count >> 8, count & 255, 0, 0, 0, 0, 0, 0, ...first, ...repeats]);
}

test('accepts a query for the service, and rejects truncated or expensive queries', () => {
  expect(isSmallQuery(mdnsQuery(['_krg', '_tcp', 'local'], 1))).toBe(true);
  const longName = new Array<string>(126).fill('a');
  expect(isSmallQuery(mdnsQuery(longName, 10_000))).toBe(false);
  expect(isSmallQuery(mdnsQuery(longName, 40))).toBe(false);
  expect(isSmallQuery(Buffer.alloc(11))).toBe(false);
});
