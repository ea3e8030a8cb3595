// Tests the argument parser of krgcapset, the command that shows and changes a process's Kerrighed-style
// capabilities, such as CAN_MIGRATE.
import { parseCapsetArguments } from '../../../../cli/in-agent/capset-arguments';
import { refusalLike } from '../../../helpers/refusal-matchers';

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
])('parses %j', (argv, expected) => {
  const isShow = !('changes' in expected || 'lock' in expected);
  expect(parseCapsetArguments(argv)).toEqual({
    ok: true,
    value: { ...DEFAULT_ARGUMENTS, show: isShow, ...expected },
  });
});

test.each([
  [['-x'], refusalLike('unrecognized-option', '"-x"')],
  [['CAN_MIGRATE'], refusalLike('unrecognized-option', '"CAN_MIGRATE"')],
  [['--'], refusalLike('unrecognized-option', '"--"')],
  [['-d'], refusalLike('option-needs-value', '-d (--inheritable-effective)', '-d +CAN_MIGRATE')],
  [['-k'], refusalLike('option-needs-value', '-k (--pid)', '-k 65601')],
  [['-k', 'x', '-s'], refusalLike('invalid-pid', '"x"')],
  [
    ['--inheritable', '1'],
    refusalLike('ambiguous-option', '--inheritable', '--inheritable-permitted or --inheritable-effective'),
  ],
  [['--show=1'], refusalLike('option-takes-no-value', '--show')],
  [['-s', '-d', '+CAN_MIGRATE'], refusalLike('show-with-changes')],
  [['-l', '-u'], refusalLike('exclusive-options', '--lock and --unlock')],
  [['-sl'], refusalLike('show-with-changes')],
  [['-k', '7', '-k', '8'], refusalLike('repeated-pid-option')],
])('rejects %j', (argv, expected) => {
  expect(parseCapsetArguments(argv)).toEqual({ ok: false, error: expected });
});
