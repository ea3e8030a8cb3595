// Tests the mDNS records with which a cluster announces itself on the local network, and the validation of
// received records, which anybody could have sent.
import { parseClusters, buildRecords, SERVICE, type DiscoveredCluster } from '../../../proto/discovery';

const CLUSTER: DiscoveredCluster = {
  name: 'krg n1.lab 3f2a9c1e',
  at: '10.77.0.1:7701',
  authority: 'wyBDet-7PtLYeB9d4rgOAP3UvATfDEQgJlu64Aw7Z1s',
};

test('builds standard DNS-SD records that parse back to the same cluster', () => {
  const records = buildRecords(CLUSTER, '10.77.0.1');
  expect(parseClusters(records)).toEqual([CLUSTER]);
  const instance = `krg n1-lab 3f2a9c1e.${SERVICE}`;
  expect(records).toMatchObject([
    { type: 'PTR', name: SERVICE, data: instance },
    { type: 'SRV', name: instance, data: { target: 'krg-wybdet-7.local', port: 7701 } },
    { type: 'TXT', name: instance },
    { type: 'A', name: 'krg-wybdet-7.local', data: '10.77.0.1' },
  ]);
});

test('announces a node by its hostname if the join address uses a hostname', () => {
  const named = { ...CLUSTER, at: 'n1.example.org:7701' };
  const records = buildRecords(named, undefined);
  expect(records.map(({ type }) => type)).toEqual(['PTR', 'SRV', 'TXT']);
  expect(records[1]).toMatchObject({ data: { target: 'n1.example.org', port: 7701 } });
  expect(parseClusters(records)).toEqual([named]);
});

test.each([
  ['another service type', '_http._tcp.local', {}],
  ['a terminal escape sequence in the name', SERVICE, { name: 'krg \u001b[2J' }],
  ['shell syntax in the address', SERVICE, { at: '$(reboot):7701' }],
  ['an option in place of a host', SERVICE, { at: '--token:7701' }],
  ['no fingerprint', SERVICE, { authority: '' }],
])('ignores a record with %s', (_label, service, overrides) => {
  const { name, at, authority } = { ...CLUSTER, ...overrides };
  const data = [`name=${name}`, `at=${at}`, `authority=${authority}`].map((text) => Buffer.from(text));
  expect(
    parseClusters([
      { type: 'TXT', name: `x.${service}`, data },
      { type: 'TXT', name: `y.${SERVICE}`, data: 'nothing' },
      { type: 'PTR', name: SERVICE, data: 'x' },
    ]),
  ).toEqual([]);
});
