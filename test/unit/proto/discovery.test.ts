// What a cluster says of itself on the local network, and what is believed of what anybody says there.
import { parseClusters, buildRecords, SERVICE, type DiscoveredCluster } from '../../../proto/discovery';

const CLUSTER: DiscoveredCluster = {
  name: 'krg n1.lab 3f2a9c1e',
  at: '10.77.0.1:7701',
  authority: 'wyBDet-7PtLYeB9d4rgOAP3UvATfDEQgJlu64Aw7Z1s',
};

test('what is told is found again, and says to every browser of services where the port is', () => {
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

test('a node that is dialled by a name is found by that', () => {
  const named = { ...CLUSTER, at: 'n1.example.org:7701' };
  const records = buildRecords(named, undefined);
  expect(records.map(({ type }) => type)).toEqual(['PTR', 'SRV', 'TXT']);
  expect(records[1]).toMatchObject({ data: { target: 'n1.example.org', port: 7701 } });
  expect(parseClusters(records)).toEqual([named]);
});

test.each([
  ['another service', '_http._tcp.local', {}],
  ['a name that could draw on the terminal', SERVICE, { name: 'krg \u001b[2J' }],
  ['a place that a shell would read otherwise', SERVICE, { at: '$(reboot):7701' }],
  ['an option in place of a host', SERVICE, { at: '--token:7701' }],
  ['no fingerprint', SERVICE, { authority: '' }],
])('%s is passed over', (_label, service, overrides) => {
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
