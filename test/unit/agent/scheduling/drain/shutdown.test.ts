// Tests the choice of the init process through which a node powers off: systemd, or krg-init on a virtual
// node of krglab (a lab). The tests never call the shutdown itself, because they may run on a developer's
// machine.
import { chooseShutdownMethod, type InitProcess } from '../../../../../agent/scheduling/drain/shutdown';

const ON_A_MACHINE: InitProcess = {
  name: 'systemd',
  isInOwnPidNamespace: true,
  isInitialPidNamespace: true,
  hasSystemd: true,
};
const IN_A_LAB: InitProcess = {
  name: 'krg-init',
  isInOwnPidNamespace: true,
  isInitialPidNamespace: false,
  hasSystemd: false,
};

test.each<[string, InitProcess, string | undefined]>([
  ['a machine', ON_A_MACHINE, 'systemd'],
  ['a container that systemd runs', { ...ON_A_MACHINE, isInitialPidNamespace: false }, 'systemd'],
  ['a lab node', IN_A_LAB, 'lab'],
  ['a lab node that sees the systemd of the host', { ...IN_A_LAB, hasSystemd: true }, 'lab'],
  [
    'a container that sees the processes of the host',
    { ...ON_A_MACHINE, isInOwnPidNamespace: false, isInitialPidNamespace: false },
    undefined,
  ],
  [
    'a container that sees the files of the host',
    { ...ON_A_MACHINE, name: 'node', isInitialPidNamespace: false },
    undefined,
  ],
  [
    'a machine with another init system',
    { ...ON_A_MACHINE, name: 'openrc-init', hasSystemd: false },
    undefined,
  ],
  ['a real machine whose PID 1 is named krg-init', { ...IN_A_LAB, isInitialPidNamespace: true }, undefined],
  ['a host process whose /proc shows a lab', { ...IN_A_LAB, isInOwnPidNamespace: false }, undefined],
])('in %s, with PID 1 %j, chooses the shutdown method %s', (_label, initProcess, expectedMethod) => {
  const found = chooseShutdownMethod(initProcess);
  expect(found.ok ? found.value : undefined).toBe(expectedMethod);
});
