// Who ends a node. What would end one is not called here: this may be anybody's machine.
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
  ['a node of a lab', IN_A_LAB, 'lab'],
  ['a node of a lab that sees the systemd of its machine', { ...IN_A_LAB, hasSystemd: true }, 'lab'],
  [
    'a container in which the agent sees the processes of the machine',
    { ...ON_A_MACHINE, isInOwnPidNamespace: false, isInitialPidNamespace: false },
    undefined,
  ],
  [
    'a container with the files of the machine',
    { ...ON_A_MACHINE, name: 'node', isInitialPidNamespace: false },
    undefined,
  ],
  [
    'a machine that something else runs',
    { ...ON_A_MACHINE, name: 'openrc-init', hasSystemd: false },
    undefined,
  ],
  [
    "a machine whose first process has the name of a lab's",
    { ...IN_A_LAB, isInitialPidNamespace: true },
    undefined,
  ],
  [
    'a process of the machine whose /proc shows a lab',
    { ...IN_A_LAB, isInOwnPidNamespace: false },
    undefined,
  ],
])('%s: %j is ended by %s', (_label, initProcess, expectedMethod) => {
  const found = chooseShutdownMethod(initProcess);
  expect(found.ok ? found.value : undefined).toBe(expectedMethod);
});
