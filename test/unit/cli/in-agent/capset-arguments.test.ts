// The command line of krgcapset.
import { parseCapsetArguments } from '../../../../cli/in-agent/capset-arguments';

const DEFAULT_ARGUMENTS = {
  help: false,
  version: false,
  show: true,
  force: false,
  pid: undefined,
  changes: [],
  notices: [],
};

test.each([
  [['-d', '+CAN_MIGRATE'], { changes: [{ setName: 'inheritableEffective', spec: '+CAN_MIGRATE' }] }],
  [['-d', '-CAN_MIGRATE'], { changes: [{ setName: 'inheritableEffective', spec: '-CAN_MIGRATE' }] }],
  [['-d-CAN_MIGRATE'], { changes: [{ setName: 'inheritableEffective', spec: '-CAN_MIGRATE' }] }],
  [
    ['--inheritable-effective', '-CAN_MIGRATE'],
    { changes: [{ setName: 'inheritableEffective', spec: '-CAN_MIGRATE' }] },
  ],
  [['--inheritable-effective=+A=B'], { changes: [{ setName: 'inheritableEffective', spec: '+A=B' }] }],
  [
    ['-k', '7', '-e', '+A,B', '-p', '01067', '-i', 'C', '-d', '-D'],
    {
      pid: 7,
      changes: [
        { setName: 'effective', spec: '+A,B' },
        { setName: 'permitted', spec: '01067' },
        { setName: 'inheritablePermitted', spec: 'C' },
        { setName: 'inheritableEffective', spec: '-D' },
      ],
    },
  ],
  [['-sk', '7'], { show: true, pid: 7 }],
  [['-fk7', '-e3'], { force: true, pid: 7, changes: [{ setName: 'effective', spec: '3' }] }],
  [['--show', '--pid=7'], { show: true, pid: 7 }],
  [['--eff', '3', '--for'], { force: true, changes: [{ setName: 'effective', spec: '3' }] }],
  [['--lock', '-k', '7'], { pid: 7, lock: true }],
  [['-u'], { lock: false }],
  [['--help'], { help: true }],
  [['-v'], { version: true }],
  [[], {}],
  [['-k', '7'], { pid: 7 }],
  [['-s', '-s'], { notices: ['-s (or --show) were specified twice'] }],
  [
    ['-ff', '-d', '2'],
    {
      force: true,
      changes: [{ setName: 'inheritableEffective', spec: '2' }],
      notices: ['-f (or --force) were specified twice'],
    },
  ],
])('understands %j', (argv, expected) => {
  const isShow = !('changes' in expected || 'lock' in expected);
  expect(parseCapsetArguments(argv)).toEqual({
    ok: true,
    value: { ...DEFAULT_ARGUMENTS, show: isShow, ...expected },
  });
});

test.each([
  [['-x'], '"-x" is no option of krgcapset; see krgcapset --help'],
  [['CAN_MIGRATE'], '"CAN_MIGRATE" is no option of krgcapset; see krgcapset --help'],
  [['--'], '"--" is no option of krgcapset; see krgcapset --help'],
  [['-d'], '-d (--inheritable-effective) needs a value, such as -d +CAN_MIGRATE'],
  [['-k'], '-k (--pid) needs a value, such as -k 65601'],
  [['-k', 'x', '-s'], '"x" is not a PID; write a number such as 65601'],
  [
    ['--inheritable', '1'],
    '--inheritable may mean --inheritable-permitted or --inheritable-effective; write it out',
  ],
  [['--show=1'], '--show takes no value'],
  [
    ['-s', '-d', '+CAN_MIGRATE'],
    '--show only looks: change the sets first, then show them with a second command',
  ],
  [['-l', '-u'], '--lock and --unlock at once; choose one'],
  [['-sl'], '--show only looks: change the sets first, then show them with a second command'],
  [['-k', '7', '-k', '8'], '-k (or --pid) was specified twice; name one process'],
])('refuses %j', (argv, message) => {
  expect(parseCapsetArguments(argv)).toEqual({ ok: false, error: { kind: 'bad-input', message } });
});
